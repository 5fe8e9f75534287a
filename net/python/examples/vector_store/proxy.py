"""A proxy: takes the inserts and searches of users, for one collection."""

import collections
import math
import random
import sys
import time
from collections.abc import Callable, Mapping
from typing import TypeVar

import limits
import numpy as np
import quorate
import storage
import wire
from process import Process, log
from quorate import Message
from rows import Hit, row_type
from wire import NotNow

T = TypeVar("T")


class Collection:
    """A collection that is dropped and created again has another id, and may have other fields."""

    def __init__(self, process: Process, name: str) -> None:
        described = process.client.call("v1/collections/get", name=name)
        self.id: int = described["id"]
        self.row_type = row_type(described)
        channels = range(described["channels"])
        self.row_logs = [storage.RowLog(process.directory, self.id, it, self.row_type) for it in channels]

    def checked(self, vector: list[float]) -> list[float]:
        numbers, shape = np.asarray(vector, dtype=np.float32), self.row_type["vector"].shape
        if numbers.shape != shape or not np.isfinite(numbers).all():
            raise ValueError(f"a vector must be a list of {shape[0]} finite numbers")
        return list(numbers.tolist())


class Proxy:
    def __init__(self, process: Process, name: str) -> None:
        self.process = process
        self.client = process.client
        self.name = name
        self.collection = Collection(process, name)

        self.me: quorate.Proxy | None = None
        self.reader = quorate.Reader(self.client, name)

    def run(self, listen: str) -> None:
        server = wire.Server(listen, {"/insert": self.insert, "/search": self.search})
        server.start()

        for _ in range(limits.JOINS):
            with self.join(server.address) as self.me:
                try:
                    self.me.wait()
                except quorate.Refused as refusal:
                    if refusal.code is not quorate.Code.NOT_FOUND:
                        raise
                    log.warning("joins again: %s", refusal)

        sys.exit(f"error: the cluster has removed this proxy {limits.JOINS} times")

    def join(self, address: str) -> quorate.Proxy:
        """It names its collection, so that its crash holds up no other collection."""
        name, lease = self.process.name, self.process.lease
        try:
            return quorate.Proxy(self.client, name, address=address, lease=lease, collections=[self.name])
        except quorate.Refused as refusal:
            if refusal.code not in (quorate.Code.INVALID, quorate.Code.PRECONDITION):
                raise
            # The cluster is below feature level 11.
            log.info("joins for all collections: %s", refusal)
            return quorate.Proxy(self.client, name, address=address, lease=lease)

    def on_collection(self, action: Callable[[Collection], T]) -> T:
        """If the action is rejected, and the name has a new collection by now, it is repeated with that one."""
        known = self.collection
        try:
            return action(known)
        except (ValueError, quorate.Refused):
            self.collection = current = Collection(self.process, self.name)
            if current.id == known.id:
                raise
            return action(current)

    def insert(self, ids: list[int], vectors: list[list[float]]) -> Message:
        """After the status 503, the rows may or may not be in the store."""
        if not ids or len(ids) != len(vectors) or not all(isinstance(it, int) for it in ids):
            raise ValueError("ids and vectors must be lists of the same length, with one integer for each vector")
        return self.on_collection(lambda collection: self.append(collection, ids, vectors))

    def append(self, collection: Collection, ids: list[int], vectors: list[list[float]]) -> Message:
        if self.me is None:
            raise NotNow("this proxy has not joined yet")

        rows = np.zeros(len(ids), collection.row_type)
        rows["id"] = ids
        rows["vector"] = [collection.checked(vector) for vector in vectors]
        channel = random.randrange(len(collection.row_logs))

        for _ in range(limits.ASSIGNMENTS):
            rows["segment"], expires = self.assign(collection, channel, len(rows))

            with self.me.write(self.name) as timestamp:
                if timestamp >= expires:
                    continue
                rows["timestamp"] = timestamp
                collection.row_logs[channel].append(rows)

            # Only here is it sure that the lease has outlasted the append.
            return {"timestamp": timestamp}

        raise NotNow(f"the room has expired {limits.ASSIGNMENTS} times before it could be used")

    def assign(self, collection: Collection, channel: int, count: int) -> tuple[list[int], int]:
        """The segment for each of so many rows, and the timestamp at which that room expires."""
        demand = {"collection": collection.id, "channel": channel, "rows": count}
        reply = self.client.call("v1/segments/assign", demands=[demand])

        (assignment,) = reply["assignments"]
        if refusal := assignment.get("refusal"):
            raise quorate.Refused(quorate.Code[refusal["code"].removeprefix("REFUSAL_CODE_")], refusal["message"])
        return [room["segment"] for room in assignment["rooms"] for _ in range(room["rows"])], reply["expires"]

    def search(self, vector: list[float], count: int = 10, stale: bool = False) -> list[Message]:
        """The nearest rows among all that were acknowledged before the call.

        A stale search may miss the newest rows. It waits for no proxy, and needs no master.
        """
        if not isinstance(count, int) or not 1 <= count <= limits.NEIGHBOURS:
            raise ValueError(f"count is {count}: it must be 1 to {limits.NEIGHBOURS}")
        if not isinstance(stale, bool):
            raise ValueError(f"stale is {stale!r}: it must be true or false")

        query = {"vector": self.on_collection(lambda collection: collection.checked(vector)), "count": count}
        timestamp = None if stale else self.client.timestamp()
        deadline = time.monotonic() + limits.SEARCH_SECONDS
        failures: collections.Counter[str] = collections.Counter()

        while True:
            try:
                hits = []
                for address, part in plan(self.reader.routes(stale=stale), timestamp, failures):
                    hits += ask(address, query | part, failures)
                return [{"id": row, "distance": math.sqrt(square)} for square, row in sorted(hits)[:count]]
            except (NotNow, quorate.NotServed):
                if time.monotonic() >= deadline:
                    raise

            time.sleep(limits.SEARCH_PAUSE_SECONDS)


def ask(address: str, request: Message, failures: collections.Counter[str]) -> list[Hit]:
    try:
        return [(square, row) for square, row in wire.ask(address, "/search", request)]
    except NotNow:
        failures[address] += 1
        raise


def plan(routes: quorate.Routes, timestamp: int | None, failures: Mapping[str, int]) -> list[tuple[str, Message]]:
    """Whom to ask for what, so that each row is seen once."""
    by_node = collections.defaultdict(list)
    for segment, route in routes.segments.items():
        if not route["nodes"]:
            raise NotNow(f"no query node holds segment {segment}")
        # A dead node stays in the routes until its lease ends, and for as long as the masters are down.
        addresses = (routes.addresses[node] for node in route["nodes"])
        by_node[min(addresses, key=lambda it: (failures.get(it, 0), random.random()))].append(segment)
    parts: list[tuple[str, Message]] = [(address, {"segments": segments}) for address, segments in by_node.items()]

    read = {"timestamp": timestamp, "version": routes.version, "newest": routes.newest}
    for channel in routes.channels:
        status = channel["status"]
        if not status["writer"]:
            raise NotNow(f"no writer owns channel {status['ownership']['channel']}")
        part = {**read, "ownership": status["ownership"], "segments": channel["segments"]}
        parts.append((status["writer_address"], part))

    return parts
