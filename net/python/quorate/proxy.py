"""A participant that writes rows, and whose tick follows the three rules of docs/guides/ticks.md."""

import contextlib
import threading
from collections.abc import Iterator

from . import limits
from .client import Client
from .errors import LeaseLost
from .member import Member
from .participant import Participant, Role


class Proxy(Member):
    """It joins when it is made, and a thread of its own sends its heartbeats. Threads may share it."""

    def __init__(self, client: Client, name: str, *, address: str = "", lease: float = limits.LEASE_SECONDS) -> None:
        super().__init__(name, Participant(client, Role.PROXY, name, address=address, lease=lease))
        self._client = client

        self._lock = threading.Lock()
        # The tick that it would send if nothing were being written, and what that was when each write began.
        self._reached = self._participant.first_tick
        self._holds: list[int] = []
        self._heartbeats.start()

    @contextlib.contextmanager
    def write(self) -> Iterator[int]:
        """Gives a timestamp that no tick passes until the block ends: append the rows to the row log in it.

        Acknowledge them only after the block. If it raises `LeaseLost`, writers may have passed them.
        """
        self._check_process()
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
