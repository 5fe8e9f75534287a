"""How a member starts and ends, as units, scripts and clients that were written for etcd expect it."""

import pathlib
import shutil
import socket

import pytest
from cluster import Cluster, EtcdCluster
from golang import build_go
from members import PATIENT, PORTS, READY, SOON, run, wait_until
from programs import PROGRAM
from swapping import stop


@pytest.mark.stage("extended")
def test_a_stop_of_the_leader_or_of_a_follower_fails_no_write():
    program = build_go(pathlib.Path(__file__).with_name("writers.go"))
    with EtcdCluster(PROGRAM, 3, *PATIENT) as cluster:
        writers = cluster.spawn(program, cluster.urls())

        def writes_go_on():
            before = writers.output().count("100 more")
            wait_until("more writes", lambda: writers.output().count("100 more") > before + 1)

        for choose in (cluster.leader, cluster.follower, cluster.leader):
            writes_go_on()
            member = choose()
            stop(member)
            assert member.running.process.returncode == 0
            writes_go_on()
            cluster.start(member).says(READY)
        assert "failed:" not in writers.output()


def test_a_member_that_was_wiped_or_removed_exits_and_says_why():
    with EtcdCluster(PROGRAM, 3, *PATIENT) as cluster:
        leader = cluster.leader()
        wiped, removed = (member for member in cluster.members if member is not leader)
        ids = {it["name"]: it["ID"] for it in leader.call("cluster/member/list")["members"]}

        def exits(member, reason):
            assert member.running.process.wait(SOON) == 1
            assert reason in member.running.output().split("error: ")[-1]

        stop(wiped)
        shutil.rmtree(cluster.place / wiped.name)
        for state in ("new", "existing"):
            cluster.start(wiped, "--initial-cluster-state", state)
            exits(wiped, "has run in its cluster before")

        for member in (wiped, removed):
            leader.call("cluster/member/remove", ID=ids[member.name])
        exits(removed, "removed")


def test_a_member_has_its_name_and_its_limits_again_when_a_hold_is_released():
    with EtcdCluster(PROGRAM, 1, "--max-txn-ops=200") as cluster:
        (member,) = cluster.members
        for words in (("hold", 4), ("release",)):
            run(PROGRAM, "--endpoints", cluster.endpoints, "level", *words)

        wait_until("its name", lambda: f'"{member.name}"' in member.request("/v3/cluster/member/list", "{}")[1])
        assert member.call("kv/txn", success=[{"request_range": {"key": "YQ=="}}] * 200)["succeeded"]


def test_systemd_hears_that_each_service_is_ready_and_that_a_master_lives():
    with Cluster(1) as cluster, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(cluster.place / "notify"))
        manager.settimeout(SOON)

        def says(wanted, *words):
            # The watchdog is only for the process that WATCHDOG_PID names.
            script = 'WATCHDOG_PID=$$ WATCHDOG_USEC=60000000 NOTIFY_SOCKET="$0" exec "$@"'
            cluster.spawn("sh", "-c", script, manager.getsockname(), PROGRAM, *words)
            assert {manager.recv(100) for _ in wanted} == set(wanted)

        both = [b"READY=1\n", b"WATCHDOG=1\n"]
        says(both, "etcd", "--data-dir", cluster.place / "etcd")
        says(both, *cluster.server(cluster.masters[0]))
        agent = (
            "--endpoints",
            cluster.endpoints,
            "--listen",
            f"127.0.0.1:{next(PORTS)}",
            "--data-dir",
            cluster.place / "agent",
        )
        says([b"READY=1\n"], "agent", *agent)
        assert "ready" in run(PROGRAM, "--endpoints", cluster.endpoints, "executor", "list").stdout


def test_members_are_reached_at_any_of_their_peer_urls():
    class Twice(EtcdCluster):
        def server(self, master):
            return [*super().server(master), "--listen-peer-urls", f"http://127.0.0.2:{next(PORTS)},{master.peer}"]

    with Twice(PROGRAM, 2, "--max-txn-ops=32768") as cluster:
        log = cluster.members[0].running.output()
        for line in ("enabled capabilities for version", "published local member", "a transaction has at most 16384"):
            assert line in log
