"""A participant that loads and releases segments, as docs/guides/query-nodes.md describes."""

import functools
import operator
import threading
from collections.abc import Callable, Iterable
from typing import Generic, TypeVar

from . import limits
from .client import Client, Patience, log
from .errors import Error, NotServed
from .member import Assignee
from .messages import CopyAssignment, CopyKey, HeartbeatReply, Message
from .participant import Participant, Role
from .workers import Workers, check_callbacks

T = TypeVar("T")
# A replica's segment and epoch.
Key = tuple[int, int]


def _key(copy: CopyKey) -> Key:
    return copy["segment"], copy["epoch"]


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
    ) -> None:
        """`load` returns a segment's data, and how many bytes that takes. Up to `threads` calls run at a time."""
        check_callbacks(load=load)
        self._client = client
        self._load = load
        self._loaders, self._releaser = Workers(threads), Workers(1)

        self._lock = threading.Lock()
        # The data and its size, by segment and epoch: the release of an earlier replica must not drop a later one.
        self._held: dict[int, dict[int, tuple[T, int]]] = {}
        # The replicas that are still to be loaded, and those for which `load` is running.
        self._wanted: set[Key] = set()
        self._loading: set[Key] = set()
        # Released data may have finalizers, which must run neither under the lock nor between two heartbeats.
        self._released: list[object] = []

        def join() -> Participant:
            return Participant(client, Role.QUERY_NODE, name, address=address, lease=lease, memory_bytes=memory_bytes)

        super().__init__(name, join, [self._loaders, self._releaser])

    def segments(self, ids: Iterable[int]) -> list[T]:
        """The data of these segments, in this order. Raises `NotServed` unless the node holds all of them."""
        self._check_process()
        ids = list(ids)

        with self._lock:
            if lacking := [segment for segment in ids if segment not in self._held]:
                raise NotServed(f"query node {self.id} does not hold the segments {lacking}")
            return [next(iter(self._held[segment].values()))[0] for segment in ids]

    def _follow(self, reply: HeartbeatReply) -> None:
        loaded: list[Message] = []

        with self._lock:
            for copy in reply["release"]:
                self._drop(*_key(copy))
            if self._released:
                self._releaser.submit("free released segments", self._free)
            # The file of a released segment may be deleted, so a running load has to end first.
            released = [copy for copy in reply["release"] if _key(copy) not in self._loading]

            for assignment in reply["load"]:
                segment, epoch = key = _key(assignment["copy"])
                if held := self._held.get(segment, {}).get(epoch):
                    loaded.append({"copy": assignment["copy"], "memory_bytes": held[1]})
                else:
                    self._wanted.add(key)
                    what = f"load segment {segment} (epoch {epoch}) from {assignment['location']!r}"
                    self._loaders.submit(what, functools.partial(self._load_replica, assignment))

        if loaded or released:
            report = {"loaded": loaded[: limits.REPORT_ITEMS], "released": released[: limits.REPORT_ITEMS]}
            # A report that gets no answer must leave time for the next heartbeat.
            seconds = self._participant.lease / limits.TRIES_PER_LEASE
            try:
                self._client.call("v2/query-nodes/report", Patience(seconds, seconds), participant=self.id, **report)
            except Error as error:
                # The masters repeat their instructions until a report arrives.
                log.warning("query node %d could not report: %s", self.id, error)

    def _load_replica(self, assignment: CopyAssignment) -> None:
        segment, epoch = key = _key(assignment["copy"])
        with self._lock:
            if key not in self._wanted:
                return
            self._loading.add(key)

        try:
            data, size = self._load(assignment)
            # The masters would reject the whole report, with the other segments in it.
            if not hasattr(size, "__index__") or not 0 <= operator.index(size) < 2**64:
                raise ValueError(f"`load` has returned the size {size!r}: it must be a whole number of bytes")

            with self._lock:
                if key in self._wanted:
                    self._wanted.remove(key)
                    self._held.setdefault(segment, {})[epoch] = data, size
        finally:
            with self._lock:
                self._loading.remove(key)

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

    def _discard_all(self) -> None:
        with self._lock:
            self._released.append(self._held)
            self._held = {}
            self._wanted.clear()
        self._releaser.submit("free released segments", self._free)
