"""Runs the user's callbacks, which may be slow or fail, away from the thread that sends heartbeats."""

import queue
import threading
import time
from collections.abc import Callable

from . import limits
from .client import log


def check_callbacks(**callbacks: object) -> None:
    for name, callback in callbacks.items():
        if not callable(callback):
            raise TypeError(f"{name} is {callback!r}: it must be a function")


class Workers:
    """Daemon threads, so a callback that hangs does not keep the process from ending."""

    def __init__(self, count: int) -> None:
        if not hasattr(count, "__index__") or not 1 <= count <= limits.MOST_THREADS:
            raise ValueError(f"threads is {count!r}: it must be 1 to {limits.MOST_THREADS}")

        self._count = count
        self._queue: queue.SimpleQueue[tuple[str, Callable[[], None]] | None] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._busy: set[str] = set()
        self._retry_at: dict[str, float] = {}

    def start(self, name: str) -> None:
        for _ in range(self._count):
            threading.Thread(target=self._work, name=name, daemon=True).start()

    def stop(self) -> None:
        for _ in range(self._count):
            self._queue.put(None)

    def submit(self, what: str, job: Callable[[], None]) -> None:
        """Does nothing if a job with this description is waiting, is running or has just failed: submit it again."""
        with self._lock:
            if what not in self._busy and self._retry_at.get(what, 0.0) <= time.monotonic():
                self._busy.add(what)
                self._queue.put((what, job))

    def _work(self) -> None:
        while item := self._queue.get():
            what, job = item
            try:
                job()
            except BaseException:
                # That includes `SystemExit` and `asyncio.CancelledError`, which would end only this thread.
                log.exception("cannot %s; the next try is in %g s", what, limits.RETRY_SECONDS)
                self._postpone(what)

            with self._lock:
                self._busy.remove(what)
            # The job may refer to data that has been released.
            del item, job

    def _postpone(self, what: str) -> None:
        now = time.monotonic()
        with self._lock:
            self._retry_at = {other: due for other, due in self._retry_at.items() if due > now}
            self._retry_at[what] = now + limits.RETRY_SECONDS
