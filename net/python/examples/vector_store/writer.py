"""A writer: reads the row logs of its channels, answers for their newest rows, and stores segments."""

import functools
from typing import Any

import limits
import numpy as np
import quorate
import storage
import wire
from process import Process, log
from quorate.messages import Ownership
from rows import Hit, Rows, nearest, row_type


def run(process: Process, listen: str) -> None:
    @functools.lru_cache(limits.CHANNELS)
    def row_log(collection: int, channel: int) -> storage.RowLog | None:
        described = process.client.call("v1/collections/get", id=collection)
        try:
            return storage.RowLog(process.directory, collection, channel, row_type(described))
        except ValueError as error:
            log.warning("%s, so its channel %d stays empty", error, channel)
            return None

    def read(ownership: Ownership, position: bytes) -> tuple[list[quorate.Batch[Rows]], bytes]:
        found = row_log(ownership["collection"], ownership["channel"])
        if found is None:
            return [], position

        appended, end = found.read(int(position or 0))
        return [batch for rows in appended for batch in by_segment(rows)], b"%d" % end

    def store(ownership: Ownership, segment: int, data: list[Rows]) -> str:
        # With the epoch in the name, a former owner that wakes up cannot overwrite the file.
        location = f"{segment}-{ownership['epoch']}.npy"
        storage.store(process.directory / location, np.concatenate(data))
        return location

    def search(vector: list[float], count: int, ownership: Ownership, **routes: Any) -> list[Hit]:
        data = writer.rows(ownership, **routes)
        return nearest([np.concatenate(data)], vector, count) if data else []

    server = wire.Server(listen, {"/search": search})
    with quorate.Writer(
        process.client, process.name, read=read, store=store, address=server.address, lease=process.lease
    ) as writer:
        server.start()
        writer.wait()


def by_segment(rows: Rows) -> list[quorate.Batch[Rows]]:
    """The rows of one insert share a timestamp, but may fill one segment and begin another."""
    parts = {segment: rows[rows["segment"] == segment] for segment in np.unique(rows["segment"]).tolist()}
    timestamp = int(rows["timestamp"][0])
    return [quorate.Batch(segment=it, timestamp=timestamp, rows=len(data), data=data) for it, data in parts.items()]
