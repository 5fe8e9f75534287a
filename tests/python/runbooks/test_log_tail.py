"""A corrupt end of one master's log, while the only other master with those writes is down."""

import json
import os
import signal

import pytest
from cluster import Cluster
from members import b64, run, wait_until
from programs import PROGRAM

PATIENT = ("--timing-election-min", "1s", "--timing-election-max", "2s")
# The part of the file `begun` that does not depend on unsynced writes.
SYNCED_BYTES = 192


def answers(master, route, **body):
    status, text = master.request(f"/v3/kv/{route}", json.dumps(body))
    return status == 200 and json.loads(text)


def precious_keys(master):
    found = wait_until("a read", lambda: answers(master, "range", key=b64("k"), range_end=b64("l")))
    return len(found.get("kvs", []))


def lose_tail(cluster, stop=signal.SIGKILL):
    """Stops all masters, and returns the one with all writes, the corrupt one, and the one that missed them."""
    cluster.start_masters()
    for master in cluster.masters:
        wait_until("a put", lambda master=master: answers(master, "put", key=b64("first")))
    behind, corrupt, leader = sorted(cluster.masters, key=lambda it: it.metric("etcd_server_is_leader"))

    behind.running.kill()
    for number in range(5):
        leader.call("kv/put", key=b64(f"k{number}"), value=b64("precious"))
    corrupt.running.process.send_signal(stop)
    corrupt.running.process.wait()
    leader.running.kill()

    with max((cluster.place / corrupt.name).glob("wal-*")).open("r+b") as log:
        os.pwrite(log.fileno(), bytes(8192), log.read().index(b"precious"))
    return leader, corrupt, behind


def start_after_power_loss(cluster, corrupt, behind):
    os.truncate(cluster.place / corrupt.name / "begun", SYNCED_BYTES)
    cluster.start_master(behind)
    cluster.start_master(corrupt).says("torn or corrupt")

    client = (PROGRAM, "--endpoints", corrupt.client)
    assert run(*client, "--timeout", "6s", "kv", "put", "new", "1", check=False).returncode != 0
    assert "does not vote until" in run(*client, "status", check=False).stdout


@pytest.mark.parametrize("stop", [signal.SIGTERM, signal.SIGKILL])
def test_after_a_stop_or_a_kill_the_corruption_is_proven_and_repaired(stop):
    with Cluster(3, *PATIENT) as cluster:
        leader, corrupt, behind = lose_tail(cluster, stop)
        verified = run(PROGRAM, "wal", "verify", "--data-dir", cluster.place / corrupt.name, check=False)
        assert verified.returncode == 1
        assert "is corrupt at its end" in verified.stderr

        cluster.start_master(behind)
        cluster.start_master(corrupt).says("the other masters are asked")
        cluster.start_master(leader)
        assert [precious_keys(it) for it in cluster.masters] == [5, 5, 5]


def test_after_a_power_loss_the_master_waits_for_the_voter_that_may_have_the_writes():
    with Cluster(3, *PATIENT) as cluster:
        leader, corrupt, behind = lose_tail(cluster)
        start_after_power_loss(cluster, corrupt, behind)

        cluster.start_master(leader)
        assert [precious_keys(it) for it in cluster.masters] == [5, 5, 5]


def test_an_operator_can_assume_a_torn_write_and_a_wrong_assumption_raises_an_alarm():
    with Cluster(3, *PATIENT) as cluster:
        leader, corrupt, behind = lose_tail(cluster)
        start_after_power_loss(cluster, corrupt, behind)

        corrupt.running.kill()
        run(PROGRAM, "wal", "repair", "--data-dir", cluster.place / corrupt.name, "--assume-torn")
        cluster.start_master(corrupt)
        assert precious_keys(behind) == 0

        cluster.start_master(leader).says("lost acknowledged writes")
        assert "lost acknowledged writes" in run(PROGRAM, "--endpoints", behind.client, "doctor", check=False).stdout
