"""A query node: holds the segments that the masters give it, and searches in them."""

import quorate
import storage
import wire
from process import Process
from quorate.messages import CopyAssignment
from rows import Hit, Rows, nearest


def run(process: Process, listen: str, memory_bytes: int) -> None:
    def load(assignment: CopyAssignment) -> tuple[Rows, int]:
        rows = storage.load(process.directory / assignment["location"])
        return rows, rows.nbytes

    def search(vector: list[float], count: int, segments: list[int]) -> list[Hit]:
        return nearest(node.segments(segments), vector, count)

    server = wire.Server(listen, {"/search": search})
    with quorate.QueryNode(
        process.client, process.name, load=load, memory_bytes=memory_bytes, address=server.address, lease=process.lease
    ) as node:
        server.start()
        node.wait()
