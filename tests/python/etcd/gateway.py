"""The JSON gateway: the client etcd3gw, random calls beside a real etcd, bad input, and the probes."""

import contextlib
import http.client
import json
import pathlib
import random
from collections.abc import Iterator
from typing import Any

import etcd3gw  # type: ignore[import-untyped]
from cluster import EtcdCluster
from etcdctl import distro
from members import PATIENT, SOON, Member, Row, b64, wait_until

CALLS = 1500


@contextlib.contextmanager
def stream(member: Member, route: str, *requests: object) -> Iterator[Iterator[Any]]:
    """The lines of an answer. Nothing is read before one is asked for."""

    def lines() -> Iterator[Any]:
        yield from map(json.loads, connection.getresponse())

    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.port, timeout=SOON)) as connection:
        connection.request("POST", f"/v3/{route}", "".join(map(json.dumps, requests)))
        yield lines()


def library(member: Member) -> int:
    client = etcd3gw.client(host="127.0.0.1", port=member.port, timeout=SOON)
    lease, lock = client.lease(600), client.lock("gw")
    events, cancel = client.watch_prefix("gw/")
    wait_until("the watch", lambda: member.metric("etcd_debugging_mvcc_watcher_total"))
    checks = [
        client.status()["version"] == "3.6.0",
        len(client.members()) == 3,
        client.put("gw/a", "1") and client.get("gw/a") == [b"1"],
        client.create("gw/b", "2", lease) and not client.create("gw/b", "3"),
        client.replace("gw/a", "1", "4") and not client.replace("gw/a", "1", "5"),
        [value for value, _ in client.get_prefix("gw/", sort_order="descend")] == [b"2", b"4"],
        lease.refresh() == 600 and 500 < lease.ttl() <= 600,
        lease.keys() == [b"gw/b"],
        lease.revoke() and client.get("gw/b") == [],
        client.delete_prefix("gw/") and not client.delete("gw/a"),
        [next(events).get("type") for _ in range(5)] == [None, None, None, "DELETE", "DELETE"],
        lock.acquire() and lock.is_acquired() and not client.lock("gw").acquire() and lock.release(),
    ]
    cancel()
    assert all(checks), checks
    return len(checks)


class Calls:
    """Draws calls. Nested transactions write keys of their own: etcd overlooks some keys that are written twice, and Quorate none."""

    def __init__(self) -> None:
        self.luck, self.revision = random.Random(1), 1

    def some(self, **fields: object) -> dict[str, object]:
        return {name: value for name, value in fields.items() if self.luck.random() < 0.2}

    def recent(self) -> int:
        return max(1, self.revision + self.luck.randint(-12, 1))

    def keys(self, group: int) -> dict[str, object]:
        first, last = (b64(f"{group}{self.luck.choice(letters)}") for letters in ("abc", "bcdd"))
        return {"key": first, "range_end": self.luck.choice(["", last])}

    def operation(self, depth: int) -> tuple[str, dict[str, object]]:
        luck, number = self.luck, self.luck.randrange
        kind = luck.choice(["put", "put", "range", "range", "delete_range", *["txn"] * (2 - depth)])
        if kind == "put":
            fields = self.some(lease=number(3), prev_kv=True, **{luck.choice(["ignore_value", "ignore_lease"]): True})
            return kind, {"key": self.keys(depth)["key"], "value": b64(luck.choice(["", "x", "y"])), **fields}
        if kind == "delete_range":
            return kind, {**self.keys(depth), **self.some(prev_kv=True)}
        if kind == "range":
            bound = f"{luck.choice(['min', 'max'])}_{luck.choice(['mod', 'create'])}_revision"
            fields = self.some(limit=number(3), revision=self.recent(), keys_only=True, count_only=True, **{bound: self.recent()})
            order = luck.choice([{}, {"sort_order": 1 + number(2), "sort_target": number(5)}])
            return kind, {**self.keys(number(3)), **fields, **order}
        operands = [("version", number(3)), ("create_revision", 0), ("mod_revision", self.recent()), ("value", b64("x")), ("lease", 1)]
        compare = [{**self.keys(number(3)), "result": number(4), "target": it, **dict([operands[it]])} for it in luck.sample(range(5), number(3))]
        success, failure = ([{f"request_{name}": it} for name, it in dict(self.operation(depth + 1) for _ in range(3)).items()] for _ in "sf")
        return kind, {"compare": compare, "success": success, "failure": failure}

    def next(self) -> tuple[str, object]:
        lease = {"ID": self.luck.randint(1, 2), "TTL": 600}
        if self.luck.random() < 0.1:
            return self.luck.choice([("lease/grant", lease), ("lease/grant", lease), ("lease/revoke", lease), ("kv/compaction", {"revision": self.recent()})])
        kind, body = self.operation(0)
        return f"kv/{kind.replace('_', '')}", body


def beside_etcd(own: Member, etcd: Member, count: int) -> None:
    def comparable(fields: dict[str, Any]) -> dict[str, Any]:
        return {name: value for name, value in fields.items() if name not in ("cluster_id", "member_id", "raft_term")}

    calls = Calls()
    for _ in range(count):
        route, body = calls.next()
        mine, theirs = (json.loads(it.request(f"/v3/{route}", json.dumps(body))[1], object_hook=comparable) for it in (own, etcd))
        assert mine == theirs, f"{route} {body}\nQuorate: {mine}\netcd:    {theirs}"
        calls.revision = int(mine.get("header", {}).get("revision", calls.revision))


def bad_input(member: Member) -> None:
    for route, body, status, text in [
        ("kv/put", '{"key": "not base64!"}', 400, "base64"),
        ("kv/put", '{"key": ', 400, "EOF"),
        ("kv/put", "", 400, "key is not provided"),
        ("kv/put", json.dumps({"key": b64("/_frame/level")}), 400, "own records"),
        ("kv/put", json.dumps({"key": b64("k"), "value": b64("v" * 1_600_000)}), 400, "request is too large"),
        ("kv/txn", '{"success":[{"request_txn":' * 500 + "{}" + "}]}" * 500, 400, "recursion"),
        ("kv/none", "{}", 404, "Not Found"),
        ("auth/authenticate", "{}", 412, "authentication is not enabled"),
    ]:
        answer = member.request(f"/v3/{route}", body)
        assert answer[0] == status and text in answer[1], (route, answer)
    assert member.request("/v3/kv/put", json.dumps({"key": b64("k")}), Origin="http://example.invalid")[0] == 403


def large_answers(member: Member) -> None:
    """More than a leader passes on to a follower."""
    value, keys = b64("v" * 1_000_000), {"key": b64("large/"), "range_end": b64("large0")}
    for number in range(5):
        member.call("kv/put", key=b64(f"large/{number}"), value=value)
    read = member.call("kv/range", **keys)["kvs"]
    assert [it["value"] for it in read] == [value] * 5
    assert member.call("kv/deleterange", prev_kv=True, **keys)["prev_kvs"] == read


def idle_and_deaf_watchers(member: Member) -> None:
    def watches(count: int) -> None:
        wait_until(f"{count} watches", lambda: member.metric("etcd_debugging_mvcc_watcher_total") == count)

    busy = {"create_request": {"key": b64("busy")}}
    with contextlib.ExitStack() as streams:
        for first in range(0, 10_000, 500):
            streams.enter_context(stream(member, "watch", *({"create_request": {"key": b64(f"idle/{first + it}")}} for it in range(500))))
        streams.enter_context(stream(member, "watch", *[busy] * 500))
        watches(10_500)
        before = member.metric("process_resident_memory_bytes")
        # A gigabyte of events for the stream that never reads.
        for _ in range(100):
            with stream(member, "watch", busy) as lines:
                assert next(lines)["result"]["created"]
                revision = member.call("kv/put", key=b64("busy"), value=b64("v" * 20_000))["header"]["revision"]
                assert next(lines)["result"]["events"][0]["kv"]["mod_revision"] == revision
        assert member.metric("process_resident_memory_bytes") - before < 100e6
    watches(0)


def locks(member: Member) -> None:
    def queue(length: int) -> None:
        wait_until(f"{length} contenders", lambda: member.call("kv/range", key=b64("door/"), range_end=b64("door0"))["count"] == str(length))

    held = member.call("lock/lock", name=b64("door"))
    with stream(member, "lock/lock", {"name": b64("door")}):
        queue(2)
    queue(1)
    with stream(member, "lock/lock", {"name": b64("door")}) as answer:
        queue(2)
        released = member.call("lock/unlock", key=held["key"])["header"]["revision"]
        assert next(answer)["header"]["revision"] == released


def probes(cluster: EtcdCluster, member: Member) -> None:
    member.call("kv/put", key=b64("kept"))
    assert member.request("/health") == (200, '{"health":"true","reason":""}')
    assert "[+]linearizable_read ok" in member.request("/readyz?verbose")[1]
    for other in cluster.members:
        if other is not member:
            other.running.kill()
    paths = ("/health", "/readyz", "/livez", "/health?serializable=true", "/readyz?exclude=linearizable_read")
    assert [member.request(path)[0] for path in paths] == [503, 503, 200, 200, 200]
    assert member.call("kv/range", key=b64("kept"), serializable=True)["count"] == "1"
    watch = json.dumps({"create_request": {"key": b64("k")}})
    assert "etcdserver: no leader" in member.request("/v3/watch", watch, SOON, **{"Grpc-Metadata-hasleader": "true"})[1]


def suite(program: pathlib.Path, _: pathlib.Path, calls: int = CALLS) -> list[Row]:
    with EtcdCluster(program, 3, *PATIENT) as cluster, EtcdCluster(distro("etcd"), 1) as etcd:
        member = cluster.follower()
        beside_etcd(member, etcd.members[0], calls)
        for check in (bad_input, large_answers, locks):
            check(member)
        passed = library(member)
        probes(cluster, member)
    return [
        Row("Python's `etcd3gw`", "2.8.0", "status, members, keys, transactions, leases, watch, lock", passed, ""),
        Row("JSON over HTTP", "", "random ranges, writes, transactions and compactions, compared with etcd 3.5.1", calls, ""),
    ]
