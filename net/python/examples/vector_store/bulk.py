"""Adds files as segments, without a writer: for a bulk import, and for the repair after a restore.

docs/operations/backups.md explains the repair. Run only one import or repair of a collection at a time.
"""

import collections
import hashlib
import os
import pathlib
import sys
import time
import uuid
from collections.abc import Iterator

import limits
import numpy as np
import quorate
import storage
from process import Process, log, pages
from rows import Rows, row_type

SERVING = ("COPY_STATE_LOADED", "COPY_STATE_LEAVING")


class Bulk:
    def __init__(self, process: Process, name: str) -> None:
        self.client = process.client
        self.directory = process.directory
        self.name = name
        self.collection = self.client.call("v1/collections/get", name=name)
        self.row_type = row_type(self.collection)

    def import_file(self, path: pathlib.Path) -> None:
        """Adds the arrays `ids` and `vectors` of an .npz file. Rows that were imported before are skipped."""
        imports = self.imports(self.collection["id"])
        imports.mkdir(exist_ok=True)
        storage.sync(self.directory)
        segments = []

        for number, rows in enumerate(self.pieces(self.read(path))):
            # Imported rows are in no row log, and compaction deletes their segment's file, so a repair needs this one.
            kept = imports / f"{hashlib.sha256(rows.tobytes()).hexdigest()}.npy"
            if kept.exists():
                log.warning("skips %d rows that were imported before; if that was interrupted, run repair", len(rows))
                continue

            storage.store(kept, rows)
            location = f"imported-{uuid.uuid4().hex}.npy"
            os.link(kept, self.directory / location)
            storage.sync(self.directory)
            try:
                segments.append(self.register(location, len(rows), number % self.collection["channels"]))
            except quorate.Refused:
                # Not after `Unavailable`: then the file may be in use.
                kept.unlink()
                (self.directory / location).unlink()
                raise

        self.wait_until_served(segments)

    def read(self, path: pathlib.Path) -> Rows:
        arrays = np.load(path)
        if not isinstance(arrays, np.lib.npyio.NpzFile) or not {"ids", "vectors"} <= set(arrays):
            raise ValueError(f"{path} must be an .npz file with the arrays `ids` and `vectors`")

        ids, vectors = arrays["ids"], arrays["vectors"].astype(np.float32)
        (dimension,) = self.row_type["vector"].shape
        if ids.ndim != 1 or not np.can_cast(ids.dtype, np.int64):
            raise ValueError(f"`ids` has the shape {ids.shape} and the type {ids.dtype}: it must be a list of int64")
        if vectors.shape != (len(ids), dimension) or not np.isfinite(vectors).all():
            raise ValueError(f"`vectors` must have {dimension} finite numbers for each of the {len(ids)} ids")

        rows = np.zeros(len(ids), self.row_type)
        rows["id"], rows["vector"] = ids, vectors
        return rows

    def repair(self, former_id: int | None) -> None:
        """Registers the rows that were written and are in no segment. A second run finds none."""
        # In this order, a row that is inserted meanwhile is either not read here, or flushed and then listed.
        written = list(self.written(former_id or self.collection["id"]))
        patience = quorate.Patience(limits.FLUSH_SECONDS, limits.FLUSH_SECONDS)
        self.client.call("v2/segments/flush", patience, collection=self.name)
        stored, lost = self.stored()

        missing = [(channel, without(rows, stored)) for channel, rows in written]
        count = sum(len(rows) for _, rows in missing)
        if count < sum(lost.values()):
            sys.exit(f"error: the segments {list(lost)} have no file, and {self.directory} does not have their rows")

        for segment in lost:
            self.client.call("v2/segments/delete", id=segment)
            log.info("has deleted segment %d, whose file is gone", segment)

        segments = []
        for channel, rows in missing:
            for piece in self.pieces(rows):
                location = f"repaired-{uuid.uuid4().hex}.npy"
                storage.store(self.directory / location, piece)
                segments.append(self.register(location, len(piece), channel))

        self.wait_until_served(segments)
        log.info("has added %d missing rows", count)

    def written(self, collection: int) -> Iterator[tuple[int, Rows]]:
        """All rows that the store has ever taken, with a channel for them."""
        for channel in range(self.collection["channels"]):
            batches, _ = storage.RowLog(self.directory, collection, channel, self.row_type).read(0)
            if batches:
                yield channel, np.concatenate(batches)

        for path in sorted(self.imports(collection).glob("*.npy")):
            yield 0, storage.load(path)

    def stored(self) -> tuple[collections.Counter[bytes], dict[int, int]]:
        """The rows of the flushed segments; and the segments whose files are gone, with their numbers of rows."""
        rows: collections.Counter[bytes] = collections.Counter()
        lost = {}

        for segment in pages(self.client, "v1/segments/list", "segments", "id", collection=self.collection["id"]):
            if segment["state"] == "SEGMENT_STATE_FLUSHED":
                location = self.client.call("v2/segments/get", id=segment["id"])["location"]
                try:
                    rows.update(row.tobytes() for row in storage.load(self.directory / location))
                except FileNotFoundError:
                    lost[segment["id"]] = segment["rows"]

        return rows, lost

    def imports(self, collection: int) -> pathlib.Path:
        return self.directory / f"{collection}.imports"

    def pieces(self, rows: Rows) -> list[Rows]:
        capacity = self.collection["segment_rows"]
        return [rows[first : first + capacity] for first in range(0, len(rows), capacity)]

    def register(self, location: str, rows: int, channel: int) -> int:
        request = {"collection": self.name, "channel": channel, "rows": rows, "location": location}
        segment: int = self.client.call("v2/segments/register", **request)["id"]
        log.info("has registered %d rows as segment %d", rows, segment)
        return segment

    def wait_until_served(self, segments: list[int]) -> None:
        """Searches find a registered segment only when a query node has loaded it."""
        if not self.client.call("v2/collections/describe", name=self.name)["replicas"]:
            return

        for segment in segments:
            deadline = time.monotonic() + limits.LOAD_SECONDS
            while not self.is_served(segment):
                if time.monotonic() >= deadline:
                    sys.exit(f"error: all rows are registered, but no query node has loaded segment {segment} yet")
                time.sleep(limits.SEARCH_PAUSE_SECONDS)

    def is_served(self, segment: int) -> bool:
        try:
            return any(it["state"] in SERVING for it in self.client.call("v2/segments/get", id=segment)["copies"])
        except quorate.Refused as refusal:
            if refusal.code is not quorate.Code.NOT_FOUND:
                raise
            # The compactor has merged it, which it can do only with a loaded segment.
            return True


def without(rows: Rows, stored: collections.Counter[bytes]) -> Rows:
    """The rows that are not among the stored ones. Each stored row accounts for one, and is used up."""
    is_missing = np.zeros(len(rows), bool)
    for at, row in enumerate(rows):
        stored[row.tobytes()] -= 1
        is_missing[at] = stored[row.tobytes()] < 0
    return rows[is_missing]
