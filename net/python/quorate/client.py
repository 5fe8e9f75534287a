"""Calls and streams that outlast the failure of a master."""

import dataclasses
import itertools
import logging
import random
import ssl
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Self, TypeVar

from . import limits
from .endpoint import Endpoint, Failed
from .errors import Code, Error, Refused, Unavailable, Untrusted
from .forks import PerProcess, current_process
from .messages import Message
from .schema import Schema
from .session import Session

T = TypeVar("T")
log = logging.getLogger("quorate")

# A master gives these without looking for an earlier answer in the session, so they say nothing of earlier tries.
BEFORE_THE_SESSION = {Code.SESSION_EXPIRED, Code.EXHAUSTED, Code.UNAUTHENTICATED, Code.DENIED}


@dataclasses.dataclass(frozen=True)
class Patience:
    """How many seconds a call waits for one master, and for all of them together."""

    each: float = limits.TRY_SECONDS
    total: float = limits.CALL_SECONDS


USUAL = Patience()
FAREWELL = Patience(limits.FAREWELL_SECONDS, limits.FAREWELL_SECONDS)


class _SessionSlot:
    def __init__(self) -> None:
        self.session: Session | None = None
        self.opening = threading.Lock()


class Client:
    """The masters of one cluster. It connects at its first call.

    Threads may share it. In the child of a fork, it opens a session and connections of its own.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str],
        *,
        tls: ssl.SSLContext | None = None,
        login: tuple[str, str] | None = None,
        patience: Patience = USUAL,
    ) -> None:
        """`endpoints`: each is host:port; a string has commas between them. `login`: a user and the password."""
        addresses = endpoints.split(",") if isinstance(endpoints, str) else endpoints
        if not addresses:
            raise ValueError("endpoints is empty: give host:port of at least one master")

        self.patience = patience
        self._endpoints = [Endpoint(address.strip(), tls, login) for address in addresses]
        self._current = 0
        self._schema: Schema | None = None
        self._slot = PerProcess(_SessionSlot)

    def call(self, route: str, patience: Patience | None = None, /, **request: object) -> Message:
        """Calls a route such as "v1/jobs/get" until a leader answers. A change is applied at most once."""
        patience = patience or self.patience
        schema = self._described(patience)
        if schema.is_stream(route):
            raise ValueError(f"route is {route!r}, a stream: `watch` follows those")

        send = self._change if schema.is_change(route) else self._ask
        return schema.decode(route, send(route, schema.encode(route, request), patience))

    def timestamp(self) -> int:
        """A timestamp above all that were given out before."""
        return int(self.call("v1/timestamps/allocate", count=1)["first"])

    def watch(self, route: str, /, **request: object) -> Iterator[Message]:
        """Yields the replies of a stream without end. If its master fails, it goes on at another, where it was.

        After its first reply, it outlasts an outage of any length.
        """
        if route not in limits.SILENCE_SECONDS:
            raise ValueError(f"route is {route!r}: it must be one of {', '.join(limits.SILENCE_SECONDS)}")

        schema = self._described(self.patience)
        request = schema.encode_watch(route, request)
        silence = limits.SILENCE_SECONDS[route]
        # A frozen master takes a whole silence, and must not leave the others without time.
        patience = Patience(silence, silence + self.patience.total)

        def begin(endpoint: Endpoint, _: float) -> Iterator[Message]:
            # A master replies at once, so one that does not has failed this try.
            lines = endpoint.stream(route, request, silence)
            return itertools.chain([next(lines)], lines)

        has_begun = False
        while True:
            reader = current_process()
            try:
                for line in self._anywhere(begin, patience):
                    reply = schema.decode(route, line)["result"]
                    if "position" in reply:
                        request.pop("from_now", None)
                        request["after"] = reply["position"]
                    has_begun = True
                    yield reply

                    # The child of a fork would take lines away from its parent, so it opens a stream of its own.
                    if reader != current_process():
                        break
            except Failed as failure:
                log.info("%s goes on at another master: %s", route, failure)
            except Unavailable as error:
                if not has_begun or isinstance(error, Untrusted):
                    raise
                log.warning("%s keeps waiting: %s", route, error)

    def close(self) -> None:
        slot = self._slot.get()
        if session := slot.session:
            slot.session = None
            try:
                self.call("v1/sessions/close", FAREWELL, session=session.id)
            except Error as error:
                log.info("session %d is left to expire: %s", session.id, error)

        for endpoint in self._endpoints:
            endpoint.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _described(self, patience: Patience) -> Schema:
        if self._schema is None:
            self._schema = Schema(self._ask("v1/openapi.json", None, patience))
        return self._schema

    def _ask(self, route: str, request: Message | None, patience: Patience) -> Message:
        is_change = "request_id" in (request or {})
        return self._anywhere(lambda endpoint, seconds: endpoint.ask(route, request, seconds), patience, is_change)

    def _change(self, route: str, request: Message, patience: Patience) -> Message:
        ended = None

        for _ in range(limits.SESSIONS_PER_CHANGE):
            session = self._session_after(ended, patience)
            try:
                with session.request_id(patience.total) as request_id:
                    return self._ask(route, {**request, "request_id": request_id}, patience)
            except Refused as refusal:
                if refusal.code is not Code.SESSION_EXPIRED:
                    raise
                ended = session

        raise Refused(Code.SESSION_EXPIRED, f"{limits.SESSIONS_PER_CHANGE} sessions in a row have ended")

    def _session_after(self, ended: Session | None, patience: Patience) -> Session:
        slot = self._slot.get()
        with slot.opening:
            if slot.session is None or slot.session is ended or not slot.session.is_fresh():
                opened = self.call("v1/sessions/open", patience, ttl_ms=round(limits.SESSION_SECONDS * 1000))
                slot.session = Session(opened["session"])
            return slot.session

    def _anywhere(self, attempt: Callable[[Endpoint, float], T], patience: Patience, is_change: bool = False) -> T:
        """Tries the masters in turn, from the one that has answered last. Each passes a request on to the leader."""
        deadline = time.monotonic() + float(patience.total)
        pause = limits.FIRST_PAUSE_SECONDS
        index = self._current
        # Each reason, not only the last: the last try has what is left of the time, so its silence says little.
        reasons: list[str] = []
        distrusted: set[Endpoint] = set()
        may_be_applied = False

        while (left := deadline - time.monotonic()) > 0:
            endpoint = self._endpoints[index]
            try:
                return attempt(endpoint, float(min(left, patience.each)))
            except Refused as refusal:
                if may_be_applied and refusal.code in BEFORE_THE_SESSION:
                    raise Unavailable(f"an earlier try may have been applied, and now: {refusal}") from refusal
                raise
            except Failed as failure:
                reasons.append(f"{endpoint.address}: {failure}")
                may_be_applied |= is_change and failure.sent
                if isinstance(failure.__cause__, ssl.SSLCertVerificationError):
                    distrusted.add(endpoint)

            # Waiting does not mend certificates.
            if len(distrusted) == len(self._endpoints):
                break

            index = self._current = (index + 1) % len(self._endpoints)
            # At random, so that the clients of a lost master do not all come at once.
            time.sleep(random.uniform(pause / 2, pause))
            pause = min(2 * pause, limits.LAST_PAUSE_SECONDS)

        kind = Untrusted if len(distrusted) == len(self._endpoints) else Unavailable
        raise kind(f"no leader has answered: {'; '.join(dict.fromkeys(reasons))}")
