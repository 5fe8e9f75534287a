"""A query node: holds the segments that the masters give it, and searches in them."""

import threading

import limits
import storage
from process import Process, log, repeat
from quorate import Participant, Role
from rows import Hit, Rows, nearest
from wire import NotNow


class QueryNode:
    def __init__(self, process: Process, memory_bytes: int) -> None:
        self.process = process
        self.memory_bytes = memory_bytes
        self.lock = threading.Lock()
        # By segment and epoch: the release of an earlier copy must not take a later one along.
        self.copies: dict[tuple[int, int], Rows] = {}

    def run(self, address: str) -> None:
        with self.lock:
            self.copies.clear()

        client, name, lease = self.process.client, self.process.name, self.process.lease
        me = Participant(client, Role.QUERY_NODE, name, address=address, lease=lease, memory_bytes=self.memory_bytes)
        with me:
            repeat(lambda: self.step(me), me.until_due)

    def step(self, me: Participant) -> None:
        reply = me.heartbeat()

        released = reply["release"][: limits.PAGE]
        with self.lock:
            for copy in released:
                # It may be released before it was loaded.
                self.copies.pop((copy["segment"], copy["epoch"]), None)

        loaded = []
        for assignment in reply["load"][: limits.FILES_PER_HEARTBEAT]:
            copy = assignment["copy"]
            try:
                rows = storage.load(self.process.directory / assignment["location"])
            except (OSError, ValueError, EOFError) as error:
                # It is damaged, or has become garbage while this node stood still. Other segments are still served.
                log.warning("cannot load segment %d from %s: %s", copy["segment"], assignment["location"], error)
                continue

            with self.lock:
                self.copies[copy["segment"], copy["epoch"]] = rows
            loaded.append({"copy": copy, "memory_bytes": rows.nbytes})

        if loaded or released:
            self.process.client.call("v2/query-nodes/report", participant=me.id, loaded=loaded, released=released)

    def search(self, vector: list[float], count: int, segments: list[int]) -> list[Hit]:
        with self.lock:
            held = {segment: rows for (segment, _), rows in self.copies.items()}

        if lacking := set(segments) - held.keys():
            raise NotNow(f"this node lacks the segments {sorted(lacking)}")
        return nearest((held[segment] for segment in segments), vector, count)
