"""The compactor: merges small segments, and deletes the files that no reader needs. One runs for each collection."""

import collections
import uuid
from collections.abc import Iterator

import limits
import numpy as np
import storage
from process import Process, log, repeat
from quorate import Message, Refused


class Compactor:
    def __init__(self, process: Process, collection: str) -> None:
        self.client = process.client
        self.directory = process.directory
        self.collection = self.client.call("v1/collections/get", name=collection)

    def run(self) -> None:
        repeat(self.step, lambda: limits.COMPACTION_SECONDS)

    def step(self) -> None:
        # Only segments of one partition and channel can be merged.
        groups = collections.defaultdict(list)
        for segment in self.segments():
            if segment["state"] == "SEGMENT_STATE_FLUSHED":
                groups[segment["partition"], segment["channel"]].append(segment)

        for group in groups.values():
            smallest = sorted(group, key=lambda it: it["rows"])[: limits.MERGED_SEGMENTS]
            fit = np.cumsum([it["rows"] for it in smallest]) <= self.collection["segment_rows"]
            if fit.sum() > 1:
                self.merge([it["id"] for it in smallest[: fit.sum()]])

        self.collect_garbage()

    def segments(self) -> Iterator[Message]:
        after, more = 0, True
        while more:
            page = self.client.call(
                "v1/segments/list", collection=self.collection["id"], after=after, limit=limits.PAGE
            )
            yield from page["segments"]
            after, more = max((it["id"] for it in page["segments"]), default=after), page["more"]

    def merge(self, segments: list[int]) -> None:
        sources = [self.client.call("v2/segments/get", id=segment)["location"] for segment in segments]
        rows = np.concatenate([storage.load(self.directory / source) for source in sources])

        # The new segment has no id until its file is there.
        location = f"merged-{uuid.uuid4().hex}.npy"
        storage.store(self.directory / location, rows)

        try:
            merged = self.client.call("v2/segments/replace", segments=segments, rows=len(rows), location=location)
            log.info("has merged the segments %s into %d", segments, merged["id"])
        except Refused as refusal:
            # Not after `Unavailable`: then the file may be in use.
            (self.directory / location).unlink()
            log.info("cannot merge the segments %s now: %s", segments, refusal)

    def collect_garbage(self) -> None:
        # That of all collections, since a dropped one has no compactor.
        garbage = self.client.call("v2/segments/list-garbage", limit=limits.PAGE)["garbage"]
        if not garbage:
            return

        for item in garbage:
            # It is listed again if the last round has ended between the two steps.
            (self.directory / item["location"]).unlink(missing_ok=True)

        self.client.call("v2/segments/forget-garbage", segments=[item["segment"] for item in garbage])
        log.info("has deleted %d files", len(garbage))
