"""Values in files: real members that have more data than memory for it."""

import base64
import hashlib
import json
import shutil

import pytest
from cluster import Cluster, EtcdCluster
from etcdctl import distro
from members import PATIENT, READY, b64, run, wait_until
from programs import PROGRAM
from swapping import stop

KEYS = 120
# Together four times the memory.
VALUE_BYTES = 32 * 1024


@pytest.fixture(autouse=True)
def little_memory(monkeypatch):
    monkeypatch.setenv("QUORATE_VALUE_MEMORY", "1MiB")


def value(number):
    return hashlib.shake_128(str(number).encode()).digest(VALUE_BYTES)


def fill(member):
    for number in range(KEYS):
        member.call("kv/put", key=b64(f"k{number:03}"), value=base64.b64encode(value(number)).decode())


def has_all(member, **options):
    found = member.call("kv/range", key=b64("k"), range_end=b64("l"), **options).get("kvs", [])
    return [base64.b64decode(it["value"]) for it in found] == [value(number) for number in range(KEYS)]


def value_files(cluster, member):
    return sorted((cluster.place / member.name).glob("**/values-*"))


def test_a_member_gets_back_from_its_peers_what_its_files_have_lost():
    with EtcdCluster(PROGRAM, 3, *PATIENT) as cluster:
        leader = cluster.leader()
        fill(leader)
        removed, changed = value_files(cluster, leader)[:2]
        removed.unlink()
        with changed.open("r+b") as file:
            file.write(b"something else")

        # An entry that needs a lost value waits for it. A test for equality would bring its own copy.
        compare = {
            "key": b64("k000"),
            "target": "VALUE",
            "result": "GREATER",
            "value": base64.b64encode(value(0)[:-1]).decode(),
        }
        assert leader.call("kv/txn", compare=[compare], success=[{"request_put": {"key": b64("x")}}])["succeeded"]
        leader.running.says("a damaged value file is written anew")

        # A list does not wait, and sets off the repair.
        everything = json.dumps({"key": b64("k"), "range_end": b64("l")})
        leader.request("/v3/kv/range", everything)
        wait_until("the damaged file is replaced", lambda: not changed.exists())
        assert has_all(leader)
        assert leader.running.output().count("a value file is damaged") == 2

        leader.running.kill()
        cluster.start(leader).says(READY)
        assert has_all(leader, serializable=True)


@pytest.mark.stage("extended")
def test_a_member_whose_log_needs_a_lost_value_that_its_peers_have_compacted_takes_their_state():
    with EtcdCluster(PROGRAM, 3, *PATIENT) as cluster:
        leader, damaged = cluster.leader(), cluster.follower()
        fill(leader)
        wait_until("it has all values", lambda: has_all(damaged, serializable=True))
        stop(damaged)
        with value_files(cluster, damaged)[0].open("r+b") as file:
            file.write(b"something else")

        revision = leader.call("kv/put", key=b64("k000"), ignore_value=True)["header"]["revision"]
        leader.call("kv/put", key=b64("x"))
        leader.call("kv/compaction", revision=int(revision) + 1, physical=True)

        stuck = cluster.start(damaged)
        stuck.process.wait(120)
        assert "an entry cannot be applied" in stuck.output()

        assert "the data directory is rebuilt" in cluster.start(damaged).says(READY)
        assert has_all(damaged, serializable=True)
        assert damaged.call("maintenance/hashkv")["hash"] == leader.call("maintenance/hashkv")["hash"]


@pytest.mark.stage("extended")
def test_a_member_that_is_far_behind_gets_value_files_and_their_space_comes_back(monkeypatch):
    monkeypatch.setenv("QUORATE_SNAPSHOT_ENTRIES", "20")
    monkeypatch.setenv("QUORATE_HELD_LOG", "0")
    with EtcdCluster(PROGRAM, 3, *PATIENT) as cluster:
        leader, behind = cluster.leader(), cluster.follower()
        stop(behind)
        fill(leader)

        cluster.start(behind).says(READY)
        wait_until("it has all values", lambda: has_all(behind, serializable=True))
        assert "snapshot" in behind.running.output()
        snapshots = (cluster.place / behind.name).glob("**/snapshot-*")
        assert value_files(cluster, behind) and all(file.stat().st_size < VALUE_BYTES for file in snapshots)

        leader.call("kv/deleterange", key=b64("k"), range_end=b64("l"))
        revision = leader.call("kv/put", key=b64("x"))["header"]["revision"]
        leader.call("kv/compaction", revision=revision)
        wait_until("the files go", lambda: all(len(value_files(cluster, it)) <= 2 for it in cluster.members))


def test_backups_of_both_formats_and_a_checkpoint_have_all_values():
    with EtcdCluster(PROGRAM, 1) as cluster:
        member = cluster.members[0]
        fill(member)
        run(PROGRAM, "snapshot", "save", cluster.place / "own", "--endpoints", member.url)
        run(distro("etcdctl"), "--endpoints", member.url, "snapshot", "save", cluster.place / "etcds")

        # So many more puts that a checkpoint has all of the keys above.
        for _ in range(20):
            member.call("kv/put", key=b64("x"), value=base64.b64encode(value(0)).decode())
        stop(member)
        checkpoint = max((cluster.place / member.name).glob("**/snapshot-*"))

        alone = run(PROGRAM, "snapshot", "status", shutil.copy(checkpoint, cluster.place), check=False)
        assert alone.returncode == 1 and "files `values-...` beside it" in alone.stderr

        for file in (cluster.place / "own", cluster.place / "etcds", checkpoint):
            with Cluster(1) as restored:
                master = restored.masters[0]
                run(PROGRAM, "snapshot", "restore", file, *restored.server(master)[1:])
                restored.start_master(master)
                wait_until("it leads", lambda master=master: master.request("/readyz")[0] == 200)
                assert has_all(master)
