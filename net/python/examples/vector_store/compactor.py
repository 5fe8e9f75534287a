"""The compactor: merges small segments, and deletes the files that no reader needs. One runs for the store."""

import collections
import time
import uuid

import limits
import numpy as np
import storage
from process import Process, log, pages
from quorate import Code, Message, Refused, Unavailable


class Compactor:
    def __init__(self, process: Process, keep_seconds: float) -> None:
        self.client = process.client
        self.directory = process.directory
        self.keep_seconds = keep_seconds
        # When each segment was first listed as garbage. A backup from before that still names its file.
        self.listed_at: dict[int, float] = {}

    def run(self) -> None:
        while True:
            # The next round makes up for one that has failed.
            try:
                self.step()
            except (Unavailable, Refused) as error:
                if isinstance(error, Refused) and error.code is not Code.EXHAUSTED:
                    raise
                log.warning("%s", error)

            time.sleep(limits.COMPACTION_SECONDS)

    def step(self) -> None:
        # Only segments of one partition and channel can be merged.
        groups = collections.defaultdict(list)
        for segment in pages(self.client, "v1/segments/list", "segments", "id"):
            if segment["state"] == "SEGMENT_STATE_FLUSHED":
                groups[segment["partition"], segment["channel"]].append(segment)

        for group in groups.values():
            try:
                self.compact(group)
            except Refused as refusal:
                # A segment is not loaded yet, or its collection was just dropped.
                log.info("cannot merge now: %s", refusal)

        self.collect_garbage()

    def compact(self, group: list[Message]) -> None:
        """Merges as many of the smallest segments as fit into one."""
        capacity = self.client.call("v1/collections/get", id=group[0]["collection"])["segment_rows"]
        smallest = sorted(group, key=lambda it: it["rows"])[: limits.MERGED_SEGMENTS]
        fitting = np.count_nonzero(np.cumsum([it["rows"] for it in smallest]) <= capacity)

        if fitting > 1:
            self.merge([it["id"] for it in smallest[:fitting]])

    def merge(self, segments: list[int]) -> None:
        sources = [self.client.call("v2/segments/get", id=segment)["location"] for segment in segments]
        rows = np.concatenate([storage.load(self.directory / source) for source in sources])

        # The new segment has no id until its file is there.
        location = f"merged-{uuid.uuid4().hex}.npy"
        storage.store(self.directory / location, rows)
        if storage.load(self.directory / location).tobytes() != rows.tobytes():
            (self.directory / location).unlink()
            raise OSError(f"{location} did not hold the rows that were written: check the storage")

        try:
            merged = self.client.call(
                "v2/segments/replace", segments=segments, rows=len(rows), location=location, verified=True
            )
        except Refused:
            # Not after `Unavailable`: then the file may be in use.
            (self.directory / location).unlink()
            raise

        log.info("has merged the segments %s into %d", segments, merged["id"])

    def collect_garbage(self) -> None:
        listed = list(pages(self.client, "v2/segments/list-garbage", "garbage", "segment"))
        now = time.monotonic()
        self.listed_at = {it["segment"]: self.listed_at.get(it["segment"], now) for it in listed}

        garbage = [it for it in listed if now - self.listed_at[it["segment"]] >= self.keep_seconds][: limits.PAGE]
        if not garbage:
            return

        for item in garbage:
            # It is listed again if the last round has ended between the two steps.
            (self.directory / item["location"]).unlink(missing_ok=True)

        self.client.call("v2/segments/forget-garbage", segments=[item["segment"] for item in garbage])
        log.info("has deleted %d files", len(garbage))
