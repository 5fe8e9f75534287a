"""What all processes of the store have in common."""

import dataclasses
import logging
import pathlib
from collections.abc import Iterator

import limits
from quorate import Client, Message

log = logging.getLogger("store")


@dataclasses.dataclass(frozen=True)
class Process:
    client: Client
    directory: pathlib.Path
    name: str
    # In seconds.
    lease: float


def pages(client: Client, route: str, items: str, key: str, **request: object) -> Iterator[Message]:
    after, more = 0, True
    while more:
        page = client.call(route, after=after, limit=limits.PAGE, **request)
        yield from page[items]
        after, more = max((it[key] for it in page[items]), default=after), page["more"]
