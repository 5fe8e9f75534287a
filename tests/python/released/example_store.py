"""The vector store of net/python, on the master of an archive."""

import json
import sys
from typing import Any

from cluster import Cluster
from members import Member, wait_until
from packing import CLIENT_PORT
from programs import ROOT


class ExampleStore:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.proxy = Member("proxy")

        self.start("writer")
        self.start("query-node")
        self.start("proxy", "--listen", f"127.0.0.1:{self.proxy.port}")

    def start(self, role: str, *flags: str) -> None:
        """It takes the longest lease, so nothing moves while an archive is compared."""
        self.cluster.spawn(
            *("env", f"PYTHONPATH={ROOT / 'net/python'}", sys.executable, ROOT / "net/python/examples/vector_store"),
            *(role, "--name", role, "--lease", 60, "--endpoints", f"127.0.0.1:{CLIENT_PORT}"),
            *("--directory", self.cluster.place / "vectors", *flags),
        )

    def post(self, path: str, **request: object) -> Any:
        status, answer = self.proxy.request(path, json.dumps(request))
        assert status == 200, answer
        return json.loads(answer)

    def insert(self, row: int) -> None:
        self.post("/insert", ids=[row], vectors=[[row, 0]])

    def rows(self) -> list[int]:
        search = {"vector": [0, 0], "count": 100}
        wait_until("the store serves", lambda: self.proxy.request("/search", json.dumps(search))[0] == 200, pause=0.1)
        return [hit["id"] for hit in self.post("/search", **search)]
