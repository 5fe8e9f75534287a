"""A query node: holds the segments that the masters give it, and searches in them."""

from typing import Any

import quorate
import storage
import wire
from process import Process
from quorate.messages import CopyAssignment
from rows import Hit, Rows, nearest


def run(process: Process, listen: str, **options: Any) -> None:
    """`options`: those of `quorate.QueryNode`."""

    def load(assignment: CopyAssignment) -> tuple[Rows, int]:
        rows = storage.load(process.directory / assignment["location"])
        return rows, rows.nbytes

    def search(vector: list[float], count: int, segments: list[int]) -> list[Hit]:
        return nearest(node.segments(segments), vector, count)

    server = wire.Server(listen, {"/search": search})
    with quorate.QueryNode(
        process.client, process.name, load=load, address=server.address, lease=process.lease, **options
    ) as node:
        server.start()
        node.wait()
