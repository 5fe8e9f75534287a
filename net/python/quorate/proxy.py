"""A participant that writes rows, and whose tick follows the three rules of docs/guides/ticks.md."""

import contextlib
import threading
from collections.abc import Iterator, Sequence

from . import limits
from .client import Client
from .errors import LeaseLost
from .member import Member
from .participant import Participant, Role, collection_names


class Proxy(Member):
    """It joins when it is made, and a thread of its own sends its heartbeats. Threads may share it."""

    def __init__(
        self,
        client: Client,
        name: str,
        *,
        address: str = "",
        lease: float = limits.LEASE_SECONDS,
        collections: Sequence[str] = (),
    ) -> None:
        """`collections`: the names of the only ones that it writes to, and whose ticks it holds back. Default: all."""
        self._collections = names = collection_names(collections)
        super().__init__(name, Participant(client, Role.PROXY, name, address=address, lease=lease, collections=names))
        self._client = client

        self._lock = threading.Lock()
        # The tick that it would send if nothing were being written, and what that was when each write began.
        self._reached = self._participant.first_tick
        self._holds: list[int] = []
        self._heartbeats.start()

    @contextlib.contextmanager
    def write(self, collection: str | None = None) -> Iterator[int]:
        """Gives a timestamp that no tick passes until the block ends: append the rows to the row log in it.

        Acknowledge them only after the block. If it raises `LeaseLost`, writers may have passed them.
        A proxy with `collections` must name the `collection` of the rows.
        """
        self._check_process()
        # No writer of another collection waits for this proxy, so acknowledged rows would be discarded.
        if self._collections and collection not in self._collections:
            raise ValueError(f"collection is {collection!r}: this proxy writes only to {', '.join(self._collections)}")

        with self._lock:
            hold = self._reached
            self._holds.append(hold)

        try:
            timestamp = self._client.timestamp()
            self._check()
            yield timestamp
            self._check()
        finally:
            # After a fork within the block, the lock may belong to a thread that the child does not have.
            if not self._is_inherited():
                with self._lock:
                    self._holds.remove(hold)

    def _check(self) -> None:
        if self._failure:
            raise LeaseLost(str(self._failure)) from self._failure
        self._participant.check()

    def _step(self) -> None:
        with self._lock:
            tick = min(self._holds, default=self._reached)

        now = self._participant.heartbeat(tick=tick)["now"]
        with self._lock:
            self._reached = max(self._reached, now)
