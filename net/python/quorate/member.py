"""Participants that send their heartbeats from a background thread."""

import abc
import threading
from collections.abc import Callable, Sequence
from typing import Self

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
        self._heartbeats = threading.Thread(target=self._beat, name=f"heartbeats of {name}", daemon=True)

    def wait(self) -> None:
        """Waits until the participant has left. If the cluster ends it instead, this raises the refusal."""
        self._check_process()
        self._heartbeats.join()
        if self._failure:
            raise self._failure

    def leave(self) -> None:
        if self._is_inherited():
            return

        # A heartbeat that is still under way would renew a lease that the cluster no longer waits for.
        self._leaving.set()
        self._heartbeats.join()
        self._participant.leave()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.leave()

    @abc.abstractmethod
    def _step(self) -> None:
        """Sends one heartbeat, and acts on the reply."""

    def _beat(self) -> None:
        while not self._leaving.wait(self._participant.until_due()):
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
    """It holds only what the masters assign to it, so after a removal it can join again with empty memory."""

    def __init__(self, name: str, join: Callable[[], Participant], pools: Sequence[Workers]) -> None:
        super().__init__(name, join())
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
            self._discard_all()
            self._participant = self._join()
            self.id = self._participant.id
        else:
            self._follow(reply)

    def _beat(self) -> None:
        super()._beat()

        self._discard_all()
        for pool in self._pools:
            pool.stop()
