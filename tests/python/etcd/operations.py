"""What an operator does: moves from an etcd, starts from its file, and gets out of a full quota."""

import json
import pathlib
import signal

from cluster import EtcdCluster
from members import PORTS, READY, Member, Row, Running, b64, run, wait_until

EVERYTHING = {"key": b64("\0"), "range_end": b64("\0")}


def moving(program: pathlib.Path, tools: pathlib.Path) -> None:
    with EtcdCluster(tools / "etcd/usr/bin/etcd", 1) as etcd, EtcdCluster(program, 1) as cluster:
        old, new = etcd.members[0], cluster.members[0]
        old.call("lease/grant", ID=7, TTL=600)
        for batch in range(25):
            old.call("kv/txn", success=[{"request_put": {"key": b64(f"{batch}/{it}"), "value": b64("v" * 500)}} for it in range(100)])
        command = (program, "--endpoints", new.url, "import", "etcd", "--from", old.url)
        with Running(*command, "--follow") as copy:
            copy.says("following")
            old.call("kv/put", key=b64("0/0"), lease=7)
            revision = old.call("kv/deleterange", key=b64("1/"), range_end=b64("10"))["header"]["revision"]
            copy.process.send_signal(signal.SIGINT)
            copy.says(f"2400 keys and 1 leases imported, up to revision {revision}")
        assert new.call("kv/range", **EVERYTHING)["kvs"] == old.call("kv/range", **EVERYTHING)["kvs"]
        assert new.call("lease/revoke", ID=7)["header"]["revision"] == str(int(revision) + 1)
        assert "has 2399 keys" in run(*command, check=False).stderr


def from_a_file(program: pathlib.Path) -> None:
    with EtcdCluster(program, 0) as empty:
        member, probes, file = Member("filed"), Member("probes"), empty.place / "etcd.yml"
        assert run(empty.place / "etcd", "--version").stdout.startswith("etcd Version: 3.6.")
        settings = (
            f"name: filed\ndata-dir: {empty.place}/data\nlisten-peer-urls: {member.peer}\nlisten-metrics-urls: {probes.url}\n"
            f"listen-client-urls: http://localhost:{next(PORTS)},{member.url}\nsnapshot-count: 5\nproxy: 'off'\ndiscovery:\n"
            "auto-compaction-retention: 1s\nclient-transport-security:\n  auto-tls: false\n  cert-file:"
        )
        file.write_text(f"{settings} server.pem")
        with Running(program, "etcd", "--config-file", file, "--name", "other") as etcd:
            assert f"not honoured: flag --name, {file}: snapshot-count\n" in etcd.says(READY)
            assert "cert-file has no effect, because listen-client-urls has no TLS" in etcd.output()
            assert member.call("cluster/member/list")["members"][0]["name"] == "filed"
            assert probes.request("/v3/kv/range", "{}")[0] == 404
            member.call("kv/put", key=b64("k"))
            wait_until("a compaction", lambda: probes.metric("etcd_debugging_mvcc_compact_revision") == 2)


def full(program: pathlib.Path, tools: pathlib.Path) -> None:
    """The steps of etcd's page on maintenance."""
    with EtcdCluster(program, 1, "--quota-backend-bytes", "50000") as cluster:
        ctl = (tools / "etcd/usr/bin/etcdctl", "--endpoints", cluster.urls())
        said = [run(*ctl, "put", "k", "v" * 20_000, check=False).stderr for _ in range(3)]
        assert ["database space exceeded" in it for it in said] == [False, False, True]
        assert "NOSPACE" in run(*ctl, "alarm", "list").stdout and cluster.members[0].request("/health")[0] == 503
        revision = json.loads(run(*ctl, "endpoint", "status", "-w", "json").stdout)[0]["Status"]["header"]["revision"]
        for step in (["compact", revision], ["defrag"], ["alarm", "disarm"], ["put", "k", "v" * 20_000]):
            run(*ctl, *step)


def suite(program: pathlib.Path, tools: pathlib.Path) -> list[Row]:
    moving(program, tools)
    from_a_file(program)
    full(program, tools)
    return [Row("an operator", "", "import from etcd 3.4, start from its data file, recover from a full quota", 3, "")]
