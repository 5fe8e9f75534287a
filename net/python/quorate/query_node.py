"""A participant that loads and releases segments, as docs/guides/query-nodes.md describes."""

import contextlib
import dataclasses
import functools
import operator
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Generic, TypeVar

from . import limits
from .client import Client, Patience, log
from .errors import Code, Error, NotServed, Refused
from .member import Assignee
from .messages import CopyAssignment, CopyKey, HeartbeatReply, Message
from .participant import Participant, Role
from .workers import Workers, check_callbacks

T = TypeVar("T")
# A replica's segment and epoch.
Key = tuple[int, int]

# What masters say to a field that their version or the cluster's feature level lacks.
UNSUPPORTED = (Code.INVALID, Code.PRECONDITION)


@dataclasses.dataclass(frozen=True)
class _Replica(Generic[T]):
    data: T
    size: int
    # Clusters that were restored from the same backup can give one id to different segments.
    source: tuple[int, int, str]


@dataclasses.dataclass
class _Failure:
    reason: str
    # Set if the masters take no reports of failures, so that the node has to try again by itself.
    retry_at: float | None = None


def _key(copy: CopyKey) -> Key:
    return copy["segment"], copy["epoch"]


def _source(assignment: CopyAssignment) -> tuple[int, int, str]:
    return assignment["collection"], assignment["rows"], assignment["location"]


def _reason(error: BaseException) -> str:
    text = type(error).__name__
    # An exception's `__str__` can fail too.
    with contextlib.suppress(Exception):
        text = f"{text}: {error}".removesuffix(": ")
    return text.encode(errors="replace")[: limits.REASON_BYTES].decode(errors="ignore")


def _is_u64(value: int) -> bool:
    return hasattr(value, "__index__") and 0 <= operator.index(value) < 2**64


class QueryNode(Assignee, Generic[T]):
    """It joins when it is made, and holds the segments that the masters assign to it. Threads may share it."""

    def __init__(
        self,
        client: Client,
        name: str,
        *,
        load: Callable[[CopyAssignment], tuple[T, int]],
        memory_bytes: int,
        address: str = "",
        lease: float = limits.LEASE_SECONDS,
        threads: int = limits.THREADS,
        labels: Mapping[str, str] | None = None,
        identity: str = "",
        restart_grace: float | None = None,
        cached: Callable[[], Iterable[int]] | None = None,
    ) -> None:
        """`load` returns a segment's data, and how many bytes that takes. Up to `threads` calls run at a time.

        A node with an `identity` gets its segments back if it restarts within `restart_grace` seconds.
        `cached` returns the ids of the segments that `load` would find on a local disk.
        """
        check_callbacks(load=load)
        if cached is not None:
            check_callbacks(cached=cached)
        self._client = client
        self._load, self._cached = load, cached
        self._memory_bytes = memory_bytes
        self._loaders, self._releaser = Workers(threads), Workers(1)

        self._lock = threading.Lock()
        # By segment and epoch: the release of an earlier replica must not drop a later one.
        self._held: dict[int, dict[int, _Replica[T]]] = {}
        # The replicas that are still to be loaded, and those for which `load` is running, with their expected sizes.
        self._wanted: set[Key] = set()
        self._loading: dict[Key, int] = {}
        self._failed: dict[Key, _Failure] = {}
        # What it held before it joined again, by segment; and the cached segments that are still to be reported.
        self._cache: dict[int, _Replica[T]] = {}
        self._hints: list[int] = []
        # Released data may have finalizers, which must run neither under the lock nor between two heartbeats.
        self._released: list[object] = []
        # The longest pause before the next heartbeat. It is short when assignments are expected, and then doubles.
        self._haste = limits.FIRST_PAUSE_SECONDS

        options: Message = {"address": address, "lease": lease, "memory_bytes": memory_bytes}
        options |= {"labels": dict(labels or {}), "identity": identity, "restart_grace": restart_grace}

        def join(previous: int) -> Participant:
            return Participant(client, Role.QUERY_NODE, name, previous=previous if identity else 0, **options)

        super().__init__(name, join, [self._loaders, self._releaser])
        self._offer_cache()

    def segments(self, ids: Iterable[int]) -> list[T]:
        """The data of these segments, in this order. Raises `NotServed` unless the node holds all of them."""
        self._check_process()
        ids = list(ids)

        with self._lock:
            if lacking := [segment for segment in ids if segment not in self._held]:
                raise NotServed(f"query node {self.id} does not hold the segments {lacking}")
            return [next(iter(self._held[segment].values())).data for segment in ids]

    def _pause(self) -> float:
        pause = min(self._haste, super()._pause())
        self._haste = min(2 * self._haste, self._participant.lease)
        return pause

    def _follow(self, reply: HeartbeatReply) -> None:
        loaded: list[Message] = []
        failed: list[Message] = []

        with self._lock:
            for copy in reply["release"]:
                self._drop(*_key(copy))
            # The file of a released segment may be deleted, so a running load has to end first.
            released = [copy for copy in reply["release"] if _key(copy) not in self._loading]

            for assignment in reply["load"]:
                copy = assignment["copy"]
                if replica := self._find(assignment):
                    loaded.append({"copy": copy, "memory_bytes": replica.size})
                elif (failure := self._failed.get(_key(copy))) is None:
                    self._want(assignment)
                elif failure.retry_at is None:
                    failed.append({"copy": copy, "reason": failure.reason})
                elif failure.retry_at <= time.monotonic():
                    del self._failed[_key(copy)]
                    self._want(assignment)

            hints = self._hints[: limits.REPORT_ITEMS]
            if self._cache and not (hints or reply["load"] or reply["more_loads"]):
                self._released.append(self._cache)
                self._cache = {}
            if self._released:
                self._releaser.submit("free released segments", self._free)

        try:
            self._report(loaded, released, failed, hints)
        except Error as error:
            # The masters repeat their instructions until a report arrives.
            log.warning("query node %d could not report: %s", self.id, error)
        else:
            if hints or (reply["more_loads"] and (loaded or released or failed)):
                self._haste = limits.FIRST_PAUSE_SECONDS

    def _report(self, loaded: list[Message], released: list[CopyKey], failed: list[Message], hints: list[int]) -> None:
        # A report that gets no answer must leave time for the next heartbeat, so the further ones are not sent.
        seconds = self._participant.lease / limits.TRIES_PER_LEASE
        patience = Patience(seconds, seconds)
        send = functools.partial(self._client.call, "v2/query-nodes/report", patience, participant=self.id)

        def is_supported(**report: object) -> bool:
            try:
                send(**report)
            except Refused as refusal:
                if refusal.code not in UNSUPPORTED:
                    raise
                log.debug("the masters take no report of %s segments: %s", *report, refusal)
                return False
            return True

        if loaded or released:
            send(loaded=loaded[: limits.REPORT_ITEMS], released=released[: limits.REPORT_ITEMS])

        # Each in a report of its own, because older masters refuse it whole.
        if failed and not is_supported(failed=failed[: limits.REPORT_ITEMS]):
            with self._lock:
                for failure in filter(None, (self._failed.get(_key(it["copy"])) for it in failed)):
                    failure.retry_at = time.monotonic() + limits.RETRY_SECONDS
        if hints:
            is_taken = is_supported(cached=hints)
            with self._lock:
                del self._hints[: len(hints) if is_taken else None]

    def _find(self, assignment: CopyAssignment) -> _Replica[T] | None:
        """The replica, if it is loaded or can be taken from the cache."""
        segment, epoch = _key(assignment["copy"])
        if cached := self._cache.pop(segment, None):
            if cached.source == _source(assignment):
                self._held.setdefault(segment, {})[epoch] = cached
            else:
                self._released.append(cached)
        return self._held.get(segment, {}).get(epoch)

    def _want(self, assignment: CopyAssignment) -> None:
        segment, epoch = key = _key(assignment["copy"])
        self._wanted.add(key)
        what = f"load segment {segment} (epoch {epoch}) from {assignment['location']!r}"
        self._loaders.submit(what, functools.partial(self._load_replica, what, assignment))

    def _load_replica(self, what: str, assignment: CopyAssignment) -> None:
        segment, epoch = key = _key(assignment["copy"])
        with self._lock:
            if key not in self._wanted:
                return
            self._loading[key] = assignment.get("memory_bytes", self._memory_bytes)
            evicted = self._make_room()
        evicted.clear()

        try:
            data, size = self._load(assignment)
            # The masters would reject the whole report, with the other segments in it.
            if not _is_u64(size):
                raise ValueError(f"`load` has returned the size {size!r}: it must be a whole number of bytes")
        except BaseException as error:
            # That includes `SystemExit` and `asyncio.CancelledError`.
            log.exception("cannot %s", what)
            failure = _Failure(_reason(error))
            with self._lock:
                if self._end_load(key):
                    self._failed[key] = failure
                if len(self._failed) > limits.FAILED_LOADS:
                    del self._failed[next(iter(self._failed))]
        else:
            with self._lock:
                if self._end_load(key):
                    replica = _Replica(data, operator.index(size), _source(assignment))
                    self._held.setdefault(segment, {})[epoch] = replica

    def _end_load(self, key: Key) -> bool:
        """Returns whether the replica is still wanted."""
        is_wanted = key in self._wanted
        self._wanted.discard(key)
        del self._loading[key]

        # The masters assign a limited number of loads at a time, and the next ones wait for the report.
        if not self._wanted:
            self._woken.set()
        return is_wanted

    def _make_room(self) -> list[_Replica[T]]:
        """Removes as much from the cache as the running loads need, and returns it."""
        if not self._cache:
            return []

        held = (replica for replicas in self._held.values() for replica in replicas.values())
        used = sum(self._loading.values()) + sum(it.size for it in (*held, *self._cache.values()))
        evicted = []
        while self._cache and used > self._memory_bytes:
            evicted.append(self._cache.popitem()[1])
            used -= evicted[-1].size
        return evicted

    def _drop(self, segment: int, epoch: int) -> None:
        self._wanted.discard((segment, epoch))
        replicas = self._held.get(segment, {})
        if epoch in replicas:
            self._released.append(replicas.pop(epoch))
            if not replicas:
                del self._held[segment]

    def _free(self) -> None:
        while self._released:
            with self._lock:
                released, self._released = self._released, []
            released.clear()

    def _offer_cache(self) -> None:
        with self._lock:
            self._hints += self._cache
        if self._cached:
            self._loaders.submit("list the cached segments", functools.partial(self._offer_disk, self._cached))

    def _offer_disk(self, cached: Callable[[], Iterable[int]]) -> None:
        try:
            segments = list(cached())
            if wrong := [it for it in segments if not _is_u64(it)]:
                raise ValueError(f"`cached` has returned {wrong[0]!r}: it must be the id of a segment")
        except Exception:
            log.exception("cannot list the cached segments, so the masters will not prefer them")
            return

        with self._lock:
            self._hints += segments
        self._woken.set()

    def _stop_serving(self) -> None:
        """Segments never change, so the data stays good for the next registration."""
        with self._lock:
            self._cache |= {segment: next(iter(replicas.values())) for segment, replicas in self._held.items()}
            self._give_up_replicas()
        self._releaser.submit("free released segments", self._free)

    def _join_again(self) -> None:
        super()._join_again()
        self._offer_cache()
        self._haste = limits.FIRST_PAUSE_SECONDS

    def _discard_all(self) -> None:
        with self._lock:
            self._released.append(self._cache)
            self._cache = {}
            self._give_up_replicas()
        self._releaser.submit("free released segments", self._free)

    def _give_up_replicas(self) -> None:
        self._released.append(self._held)
        self._held = {}
        self._wanted.clear()
        self._failed.clear()
        self._hints.clear()
