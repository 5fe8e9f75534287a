"""Numbers a client's changes, so that the cluster knows a retry from a new change."""

import contextlib
import threading
import time
from collections.abc import Iterator

from . import limits
from .errors import Unavailable
from .messages import Message


class Session:
    def __init__(self, number: int) -> None:
        self.id = number
        self._used = time.monotonic()
        self._changed = threading.Condition()
        self._next = 1
        self._open: set[int] = set()

    def is_fresh(self) -> bool:
        """Whether it will outlast a change. Replacing an idle session spares the client a thread that keeps it."""
        return time.monotonic() - self._used < limits.SESSION_SECONDS / 2

    @contextlib.contextmanager
    def request_id(self, seconds: float) -> Iterator[Message]:
        """The id for all tries of one change. The cluster keeps its answer until the block ends."""
        with self._changed:
            if not self._changed.wait_for(self._has_room, seconds):
                raise Unavailable(f"{limits.OPEN_CHANGES} earlier changes are in the way: this one was not sent")

            sequence = self._next
            self._next += 1
            self._open.add(sequence)
            lowest_open = min(self._open)

        sent = time.monotonic()
        try:
            yield {"session": self.id, "sequence": sequence, "lowest_open": lowest_open}
            self._used = max(self._used, sent)
        finally:
            with self._changed:
                self._open.remove(sequence)
                self._changed.notify_all()

    def _has_room(self) -> bool:
        # The cluster keeps all answers from the lowest open one on, also those that have arrived.
        return self._next - min(self._open, default=self._next) < limits.OPEN_CHANGES
