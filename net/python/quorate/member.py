"""Participants that send their heartbeats from a background thread."""

import abc
import threading
from collections.abc import Callable, Sequence
from typing import Self

from . import limits
from .client import log
from .errors import Code, Refused, Unavailable
from .messages import ChannelProgress, HeartbeatReply
from .participant import Participant, ProcessBound
from .workers import Workers


def is_temporary(error: Exception) -> bool:
    return isinstance(error, Unavailable) or (isinstance(error, Refused) and error.code is Code.EXHAUSTED)


class Member(ProcessBound, abc.ABC):
    """A subclass starts `_heartbeats` when it is ready for them."""

    def __init__(self, name: str, participant: Participant) -> None:
        super().__init__()
        self.id = participant.id
        self._participant = participant
        self._failure: Exception | None = None
        self._leaving = threading.Event()
        # Ends the pause between two heartbeats.
        self._woken = threading.Event()
        self._heartbeats = threading.Thread(target=self._beat, name=f"heartbeats of {name}", daemon=True)

    def wait(self) -> None:
        """Waits until the participant has left. If the cluster ends it instead, this raises the refusal."""
        self._check_process()
        # A signal that another thread receives interrupts no wait, and Python runs its handler only in the main thread.
        while self._heartbeats.is_alive():
            self._heartbeats.join(limits.SIGNAL_SECONDS)
        if self._failure:
            raise self._failure

    def leave(self) -> None:
        if self._is_inherited():
            return

        # A heartbeat that is still under way would renew a lease that the cluster no longer waits for.
        self._leaving.set()
        self._woken.set()
        self._heartbeats.join()
        self._participant.leave()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.leave()

    @abc.abstractmethod
    def _step(self) -> None:
        """Sends one heartbeat, and acts on the reply."""

    def _pause(self) -> float:
        return self._participant.until_due()

    def _waits_for_turn(self) -> bool:
        """Waits until the next heartbeat is due. Returns false if the participant leaves instead."""
        self._woken.wait(self._pause())
        self._woken.clear()
        return not self._leaving.is_set()

    def _beat(self) -> None:
        while self._waits_for_turn():
            try:
                self._step()
            except Exception as error:
                if not is_temporary(error):
                    log.error("participant %d has stopped: %s", self.id, error)
                    self._failure = error
                    return

                # The masters keep a participant while they are away, so a later heartbeat may renew the lease.
                log.warning("participant %d has missed a heartbeat: %s", self.id, error)


class Assignee(Member):
    """It holds only what the masters assign to it, so after a removal it can join again."""

    def __init__(self, name: str, join: Callable[[int], Participant], pools: Sequence[Workers]) -> None:
        """`join` takes the id of the process's former registration, or 0."""
        super().__init__(name, join(0))
        self._join = join
        self._pools = pools

        for pool in pools:
            pool.start(f"callbacks of {name}")
        self._heartbeats.start()

    def _progress(self) -> list[ChannelProgress]:
        return []

    @abc.abstractmethod
    def _follow(self, reply: HeartbeatReply) -> None:
        """Acts on a reply, without waiting for any callback."""

    @abc.abstractmethod
    def _discard_all(self) -> None: ...

    def _step(self) -> None:
        try:
            reply = self._participant.heartbeat(channels=self._progress())
        except Refused as refusal:
            if refusal.code is not Code.NOT_FOUND:
                raise

            log.warning("participant %d joins again: %s", self.id, refusal)
            self._stop_serving()
            self._join_again()
        else:
            self._follow(reply)

    def _stop_serving(self) -> None:
        """Gives up the assignments of a registration that has ended."""
        self._discard_all()

    def _join_again(self) -> None:
        """If another process has the identity, this waits until that process has stopped."""
        has_warned = False

        while not self._leaving.is_set():
            try:
                self._participant = self._join(self.id)
            except Refused as refusal:
                if refusal.code is not Code.ALREADY_EXISTS:
                    raise
                if not has_warned:
                    log.warning("participant %d waits until its identity is free: %s", self.id, refusal)
                has_warned = True
                self._leaving.wait(limits.RETRY_SECONDS)
            else:
                self.id = self._participant.id
                return

    def _beat(self) -> None:
        super()._beat()

        self._discard_all()
        for pool in self._pools:
            pool.stop()
