"""Who serves each segment of a loaded collection."""

import copy
from typing import Self

from .messages import ChannelRoute, Message, Route


class Routes:
    """The sum of the replies of `v2/routes/get` or `v2/routes/watch`. One thread uses it at a time."""

    def __init__(self) -> None:
        # `after` for the next request.
        self.position: Message | None = None
        # Only then is each row in exactly one segment of `segments` or of `channels`.
        self.complete = False

        # The segments on query nodes, and the addresses of those, each by its id.
        self.segments: dict[int, Route] = {}
        self.addresses: dict[int, str] = {}

        # The owner of a channel serves the segments that are listed with it, and all above `newest`.
        self.channels: list[ChannelRoute] = []
        self.newest = 0
        # An owner refuses a read if it has forgotten rows at a later version.
        self.version = 0

    def copy(self) -> Self:
        """Routes that later calls of `apply` on these do not change."""
        other = copy.copy(self)
        other.segments, other.addresses = dict(self.segments), dict(self.addresses)
        return other

    def apply(self, reply: Message) -> None:
        if reply["reset"]:
            self.segments.clear()
            self.addresses.clear()

        for route in reply["routes"]:
            if route["ended"]:
                self.segments.pop(route["segment"], None)
            else:
                self.segments[route["segment"]] = route
        self.addresses.update((it["participant"], it["address"]) for it in reply["addresses"])

        # While a collection is being loaded, a reply has no position.
        self.position = reply.get("position")
        self.complete = reply["complete"]
        self.channels = reply["channels"]
        self.newest = reply["newest"]
        self.version = reply["version"]
