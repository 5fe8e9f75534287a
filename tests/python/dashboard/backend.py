"""Real masters and executors, and their HTTP API."""

import base64
import json
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from typing import Any, TypeVar

from cluster import Cluster

T = TypeVar("T")
DEADLINE_SECONDS = 60
# For a program that is not optimized, on a busy machine.
PATIENT = "--timing-heartbeat 200ms --timing-election-min 2s --timing-election-max 3s --timing-request-timeout 20s --executor-ttl 60s"
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def until(what: str, probe: Callable[[], T | None]) -> T:
    """Polls until the probe gives something true."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    failure = None
    while time.monotonic() < deadline:
        try:
            if found := probe():
                return found
        except OSError as error:
            failure = error
        time.sleep(0.05)
    raise AssertionError(f"waited in vain for {what}") from failure


def b64(data: str | bytes) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


class Backend(Cluster):
    def __init__(self, size: int) -> None:
        super().__init__(size, *PATIENT.split())
        self.directory = self.place
        self.ports = {master.node: master.port for master in self.masters}
        self.start_masters()

    def start(self, node: int) -> None:
        self.start_master(self.masters[node - 1])

    def kill(self, node: int) -> None:
        self.masters[node - 1].running.kill()

    def url(self, node: int = 1) -> str:
        return f"http://127.0.0.1:{self.ports[node]}"

    def open(self, path: str, **request: Any) -> Any:
        sent = urllib.request.Request(self.url() + path, json.dumps(request).encode(), {"Content-Type": "application/json"})
        try:
            return DIRECT.open(sent, timeout=DEADLINE_SECONDS)
        except urllib.error.HTTPError as error:
            raise OSError(f"{path}: {error.code} {error.read().decode()}") from None

    def call(self, path: str, **request: Any) -> Any:
        with self.open(path, **request) as response:
            return json.load(response)

    def leader(self) -> int:
        """Waits until all masters follow one leader, at their program's feature level."""

        def agreed() -> int | None:
            statuses = [master.get("status") for master in self.call("/v1/overview/get")["masters"]]
            leaders = {int(it["leader"]) if it and it["feature_level"] == it["program_level"] else 0 for it in statuses}
            return leaders.pop() if len(leaders) == 1 else None

        return until("a leader", agreed)

    def start_executor(self, name: str, labels: str) -> None:
        data = self.place / f"executor-{len(self.processes)}"
        self.spawn(self.program, "agent", "--endpoints", self.endpoints, "--name", name, "--slots=4", "--labels", labels, "--data-dir", data)

    def executor(self, name: str) -> Any:
        return next((it["executor"] for it in self.call("/v1/fleet/list")["executors"] if it["executor"]["name"] == name), None)

    def submit(self, job: str, *argv: str, **more: Any) -> None:
        self.call("/v1/jobs/submit", id=job, specification={"type": "JOB_TYPE_BATCH", "argv": argv, "retry": {"max_failures": 1}, **more})

    def state(self, job: str) -> str:
        return str(self.call("/v1/jobs/get", id=job)["job"]["state"]).removeprefix("JOB_STATE_").lower()

    def change_many(self, kind: str, changes: list[dict[str, Any]]) -> None:
        session = self.call("/v1/sessions/open")["session"]
        for first in range(0, len(changes), 256):
            requests = []
            for number, change in enumerate(changes[first : first + 256], first + 1):
                request_id = {"session": session, "sequence": str(number), "lowest_open": str(first + 1)}
                requests.append({"number": str(number), "request": {kind: {"request_id": request_id, **change}}})
            with self.open("/v1/requests/exchange", requests=requests) as lines:
                replies = [it["reply"] for line in lines for it in json.loads(line)["result"]["replies"]]
            refusals = [reply for reply in replies if "refusal" in reply]
            assert len(replies) == len(requests) and not refusals, (len(replies), refusals[:1])

    def put(self, key: str | bytes, value: str | bytes = "", lease: str = "0") -> None:
        self.call("/v3/kv/put", key=b64(key), value=b64(value), lease=lease)

    def has(self, key: str | bytes) -> bool:
        return "kvs" in self.call("/v3/kv/range", key=b64(key))

    def collection(self, name: str, description: str, shares: list[float]) -> None:
        """Makes a collection with one segment for each share, filled so far."""
        fields = [{"name": "id", "type": "FIELD_TYPE_INT64", "primary_key": True}]
        made = self.call("/v1/collections/create", name=name, description=description, fields=fields, channels=len(shares))
        for channel, share in enumerate(shares):
            place = {"collection": made["id"], "channel": channel}
            rows = str(int(int(made["segment_rows"]) * share))
            rooms = self.call("/v1/segments/assign", demands=[{**place, "rows": rows}])["assignments"][0]["rooms"]
            now = self.call("/v1/timestamps/allocate", count=1)["first"]
            self.call("/v1/segments/report", **place, read_below=now, segments=rooms)
