"""Keeps the child of a fork away from its parent's sessions, sockets and locks."""

import os
from collections.abc import Callable
from typing import Generic, TypeVar

T = TypeVar("T")
Process = tuple[int, int]

_forks = 0


def _count_fork() -> None:
    global _forks
    _forks += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)


def current_process() -> Process:
    """Neither part is enough: a descendant can get its ancestor's pid, and a fork from C runs no hooks."""
    return os.getpid(), _forks


class PerProcess(Generic[T]):
    """A value that each process makes for itself. Neither a pickle nor a deep copy includes it."""

    def __init__(self, make: Callable[[], T], discard: Callable[[T], None] | None = None) -> None:
        """`discard` frees an inherited value. It must not take that value's locks, which may be held for ever."""
        self._make = make
        self._discard = discard
        self._values: dict[Process, T] = {}

    def get(self) -> T:
        process = current_process()
        if process in self._values:
            return self._values[process]

        # A lock here could itself be held at a fork. Each of these operations on the dict is atomic instead.
        for ancestor in self._values.copy().keys() - {process}:
            inherited = self._values.pop(ancestor, None)
            if inherited is not None and self._discard:
                self._discard(inherited)
        return self._values.setdefault(process, self._make())

    def __reduce__(self) -> tuple[object, ...]:
        return PerProcess, (self._make, self._discard)
