"""A participant that writes rows, and whose tick follows the three rules of docs/guides/ticks.md."""

import contextlib
import threading
from collections.abc import Iterator
from typing import Self

from . import limits
from .client import Client, log
from .errors import Code, LeaseLost, Refused, Unavailable
from .participant import Participant, ProcessBound, Role


class Proxy(ProcessBound):
    """It joins when it is made, and a thread of its own sends its heartbeats. Threads may share it."""

    def __init__(self, client: Client, name: str, *, address: str = "", lease: float = limits.LEASE_SECONDS) -> None:
        super().__init__()
        self._client = client
        self._participant = Participant(client, Role.PROXY, name, address=address, lease=lease)
        self.id = self._participant.id

        self._lock = threading.Lock()
        # The tick that it would send if nothing were being written, and what that was when each write began.
        self._reached = self._participant.first_tick
        self._holds: list[int] = []

        self._refusal: Refused | None = None
        self._leaving = threading.Event()
        self._heartbeats = threading.Thread(target=self._beat, name=f"heartbeats of {name}", daemon=True)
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

    def wait(self) -> None:
        """Waits until the proxy has left. If the cluster ends it instead, this raises the refusal."""
        self._check_process()
        self._heartbeats.join()
        if self._refusal:
            raise self._refusal

    def leave(self) -> None:
        if self._is_inherited():
            return

        # A heartbeat that is still under way would renew the lease of a proxy that the cluster no longer waits for.
        self._leaving.set()
        self._heartbeats.join()
        self._participant.leave()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.leave()

    def _check(self) -> None:
        if self._refusal:
            raise LeaseLost(str(self._refusal)) from self._refusal
        self._participant.check()

    def _beat(self) -> None:
        while not self._leaving.wait(self._participant.until_due()):
            with self._lock:
                tick = min(self._holds, default=self._reached)

            try:
                now = self._participant.heartbeat(tick=tick)["now"]
            except (Refused, Unavailable) as error:
                if isinstance(error, Refused) and error.code is not Code.EXHAUSTED:
                    self._refusal = error
                    return

                # The masters keep a participant while they are away, so a later heartbeat may renew the lease.
                log.warning("proxy %d has missed a heartbeat: %s", self.id, error)
                continue

            with self._lock:
                self._reached = max(self._reached, now)
