"""A process of a vector database that has joined the cluster: its heartbeats and its lease."""

import enum
import time
from collections.abc import Mapping, Sequence
from typing import NoReturn, Self, cast

from . import limits
from .client import FAREWELL, Client, Patience, log
from .errors import Error, LeaseLost
from .forks import current_process
from .messages import ChannelProgress, HeartbeatReply, Message


class Role(enum.StrEnum):
    PROXY = "PARTICIPANT_ROLE_PROXY"
    WRITER = "PARTICIPANT_ROLE_WRITER"
    QUERY_NODE = "PARTICIPANT_ROLE_QUERY_NODE"


def collection_names(collections: Sequence[str]) -> list[str]:
    """A `str` would count as one collection for each letter, and the proxy would not hold back the right tick."""
    if isinstance(collections, str):
        raise TypeError(f"collections is {collections!r}: it must be a list of names")
    return list(collections)


def _grace_ms(seconds: float | None) -> int:
    if seconds is None:
        return 0
    if not seconds >= 0:
        raise ValueError(f"restart_grace is {seconds!r}: it must be 0 or more seconds")
    # The masters would take 0 for their default.
    return max(1, round(seconds * 1000))


class ProcessBound:
    """A lease covers the memory of one process, so neither a child nor a copy may rely on it, renew it or end it."""

    id: int

    def __init__(self) -> None:
        self._process = current_process()

    def __reduce__(self) -> NoReturn:
        raise TypeError(f"participant {self.id} cannot be copied or pickled: each process must join by itself")

    def _is_inherited(self) -> bool:
        return self._process != current_process()

    def _check_process(self) -> None:
        if self._is_inherited():
            raise LeaseLost(f"participant {self.id} belongs to the process that forked this one: join after the fork")


class Participant(ProcessBound):
    """It joins when it is made. Its owner calls `heartbeat` again and again, from one thread."""

    def __init__(
        self,
        client: Client,
        role: Role,
        name: str,
        *,
        address: str = "",
        lease: float = limits.LEASE_SECONDS,
        memory_bytes: int = 0,
        labels: Mapping[str, str] | None = None,
        identity: str = "",
        restart_grace: float | None = None,
        previous: int = 0,
        collections: Sequence[str] = (),
    ) -> None:
        """`address`: where readers reach it. `lease`: 1 to 60 seconds. `collections`: of a proxy.

        The other options are those of a query node. `previous`: its id before the cluster removed it.
        """
        super().__init__()
        options = {
            "labels": [{"name": label, "value": value} for label, value in (labels or {}).items()],
            "identity": identity,
            "restart_grace_ms": _grace_ms(restart_grace),
            "previous": previous,
            "collections": collection_names(collections),
        }
        sent = time.monotonic()
        request: Message = {"role": role, "name": name, "address": address, "memory_bytes": memory_bytes}
        # Older masters refuse a field that they do not know, even an empty one.
        request |= {field: value for field, value in options.items() if value}
        joined = client.call("v2/participants/join", ttl_ms=round(lease * 1000), **request)

        self.id = joined["id"]
        # The tick with which a proxy begins.
        self.first_tick: int = joined["tick"]
        self._client = client
        # In seconds, as the masters have granted it.
        self.lease: float = joined["ttl_ms"] / 1000
        # The leader counts from when a request arrives, which is later. So the participant stops first.
        self._leased_until = sent + self.lease
        self._interval = limits.FIRST_PAUSE_SECONDS
        self._last_sent = sent
        self._proxies_tick = 0
        # The highest tick of each collection that is ahead of the proxies' tick.
        self._ticks: dict[int, int] = {}

    def heartbeat(self, *, tick: int = 0, channels: Sequence[ChannelProgress] = ()) -> HeartbeatReply:
        """Renews the lease. NOT_FOUND: the participant was removed, and must join again with empty memory."""
        self._check_process()
        sent = self._last_sent = time.monotonic()
        patience = Patience(self.lease / limits.TRIES_PER_LEASE, self.lease)
        request = {"participant": self.id, "tick": tick, "channels": list(channels)}
        reply = cast(HeartbeatReply, self._client.call("v2/participants/heartbeat", patience, **request))

        self._leased_until = sent + self.lease
        self._interval = reply["interval_ms"] / 1000
        # A new leader may know less than the last one.
        reply["proxies_tick"] = self._proxies_tick = max(self._proxies_tick, reply["proxies_tick"])
        for it in reply.get("ticks", []):
            self._ticks[it["collection"]] = max(self._ticks.get(it["collection"], 0), it["tick"])
        self._ticks = {collection: tick for collection, tick in self._ticks.items() if tick > self._proxies_tick}

        reply["ticks"] = [{"collection": collection, "tick": tick} for collection, tick in sorted(self._ticks.items())]
        reply["more_loads"] = reply.get("more_loads", False)
        return reply

    def until_due(self) -> float:
        """In how many seconds the masters want the next heartbeat."""
        return max(0.0, self._last_sent + self._interval - time.monotonic())

    def check(self) -> None:
        """Raises `LeaseLost` unless the cluster is sure to have waited for the participant until now."""
        self._check_process()
        if time.monotonic() >= self._leased_until:
            raise LeaseLost(f"participant {self.id} has left, or had no heartbeat answered for {self.lease:g} s")

    def leave(self) -> None:
        """Lets the cluster go on at once, and not when the lease has ended. In a child, it does nothing."""
        if self._is_inherited():
            return

        self._leased_until = 0.0
        try:
            self._client.call("v1/participants/remove", FAREWELL, id=self.id, stopped=True)
        except Error as error:
            log.info("participant %d ends with its lease, if it has not yet: %s", self.id, error)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.leave()
