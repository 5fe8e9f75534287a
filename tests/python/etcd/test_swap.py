"""Quorate starts on the directories of a real etcd, and a real etcd starts on Quorate's backups."""

import json
import os
import pathlib
import shutil

import pytest
from members import PATIENT, READY, b64, run, wait_until
from programs import PROGRAM
from swapping import (
    PASSWORDS,
    RELEASES,
    Session,
    Swappable,
    add_users,
    change_at_random,
    checksums,
    everything,
    failed_start,
    refusal,
    stop,
)

ROOT = ("--user", f"root:{PASSWORDS['root']}")


@pytest.fixture(
    params=[pytest.param(RELEASES[0], marks=pytest.mark.stage("extended")), *RELEASES[1:]],
    ids=lambda release: str(RELEASES.index(release)),
)
def release(request):
    return request.param


def test_all_is_there_after_the_swap_and_after_the_way_back(release):
    with Swappable(release, 1, "--snapshot-count=40") as cluster:
        member = cluster.members[0]
        add_users(member)
        change_at_random(member, seed=1, steps=120)
        before = everything(member)
        members = Session(member, "root").call("cluster/member/list")["members"]
        assert before["leases"] and len(before["keys"]) > 1 and before["alice reads"] == [True, False]

        stop(member)
        files = checksums(cluster.directory(member) / "member")
        cluster.start_all(PROGRAM)
        assert everything(member) == before
        assert Session(member, "root").call("cluster/member/list")["members"] == members

        change_at_random(member, seed=2, steps=60)
        Session(member, "root").call("auth/user/add", name="bob", password="set under Quorate")
        Session(member, "root").call("auth/user/grant", user="bob", role="team")
        stop(member)
        cluster.start_all(PROGRAM)
        later = everything(member)
        assert checksums(cluster.directory(member) / "member") == files

        backup = cluster.place / "backup"
        cluster.etcdctl(*ROOT, "snapshot", "save", backup)
        assert json.loads(cluster.etcdutl("snapshot", "status", backup, "-w", "json"))["revision"] == max(later["keys"])
        stop(member)
        cluster.restore(backup)
        cluster.start_all(release / "etcd")
        assert everything(member) == later
        cluster.etcdctl("--user", "bob:set under Quorate", "put", "a", "1")

        # etcd can change the trees of this file, and give their pages back.
        change_at_random(member, seed=3, steps=60)
        cluster.etcdctl(*ROOT, "del", "--prefix", "a")
        cluster.etcdctl(*ROOT, "compact", "--physical", max(everything(member)["keys"]))
        cluster.etcdctl(*ROOT, "defrag")
        last = everything(member)
        stop(member)
        cluster.start_all(PROGRAM)
        assert everything(member) == last


@pytest.mark.parametrize("seed", range(int(os.environ.get("ETCD_SEEDS", "1"))))
def test_what_is_only_in_the_log_is_applied_as_etcd_applied_it(release, seed):
    with Swappable(release, 1) as cluster:
        member = cluster.members[0]
        database = cluster.directory(member) / "member/snap/db"
        member.call("kv/put", key=b64("first"))
        stop(member)
        early = database.read_bytes()

        cluster.start_all(release / "etcd")
        add_users(member)
        change_at_random(member, seed, steps=100)
        root = Session(member, "root")
        alarm = {"memberID": 1, "alarm": "NOSPACE"}
        root.call("maintenance/alarm", action="ACTIVATE", **alarm)
        assert root.tries("kv/put", key=b64("no space"))[0] != 200
        root.call("maintenance/alarm", action="DEACTIVATE", **alarm)
        change_at_random(member, seed + 1_000, steps=30)
        before = everything(member)

        member.running.kill()
        database.write_bytes(early)
        cluster.start_all(PROGRAM)
        assert "replayed=0" not in member.running.says("replayed=")
        assert everything(member) == before


def test_a_logged_grant_whose_effect_is_not_certain_is_refused():
    with Swappable(RELEASES[0], 1) as cluster:
        member = cluster.members[0]
        database = cluster.directory(member) / "member/snap/db"
        cluster.etcdctl("role", "add", "team")
        cluster.etcdctl("snapshot", "save", cluster.place / "early")

        for words in ("read k --prefix", "write k", "read k"):
            cluster.etcdctl("role", "grant-permission", "team", *words.split())
        member.running.kill()
        shutil.copy(cluster.place / "early", database)
        assert "may replace this permission, or keep both" in refusal(cluster, member)


def test_three_members_begin_with_the_newest_of_their_logs(release):
    with Swappable(release, 3, *PATIENT) as cluster:
        leader = cluster.leader()
        oldest, newest = (member for member in cluster.members if member is not leader)
        ids = sorted(it["ID"] for it in leader.call("cluster/member/list")["members"])
        leader.call("kv/put", key=b64("all have this"))

        # The operator swaps one member, and the other two go on as an etcd.
        stop(oldest)
        cluster.start_quorate(oldest).says("waits until Quorate runs in the place of every member")
        leader.call("kv/put", key=b64("two have this"))
        before = everything(leader)
        assert oldest.request("/v3/kv/range", json.dumps({"key": b64("k"), "serializable": True}), seconds=0.3)[0] == 0

        leader.running.kill()
        newest.running.kill()
        cluster.start_quorate(newest).says("waits until Quorate runs in the place of every member")
        oldest.running.kill()
        for member in (oldest, leader):
            cluster.start_quorate(member)
        oldest.running.says("fetches the newer data of another member")

        for member in cluster.members:
            member.running.says(READY)
            assert everything(member) == before
        assert sorted(it["ID"] for it in leader.call("cluster/member/list")["members"]) == ids

        lost = cluster.leader()
        lost.running.kill()
        cluster.leader().call("kv/put", key=b64("after a failover"))

        # etcd's files are out of date now, so they cannot stand in for those that a member has lost.
        for file in filter(pathlib.Path.is_file, cluster.directory(lost).iterdir()):
            file.unlink()
        assert "etcd's files here are out of date" in refusal(cluster, lost)
        assert (cluster.directory(lost) / "proxy").exists()


@pytest.mark.stage("extended")
def test_a_member_offers_its_data_after_that_has_moved_into_value_files(monkeypatch):
    monkeypatch.setenv("QUORATE_VALUE_MEMORY", "1MiB")
    with Swappable(RELEASES[0], 3, *PATIENT) as cluster:
        leader = cluster.leader()
        oldest, newest = (member for member in cluster.members if member is not leader)
        stop(oldest)
        for number in range(8):
            leader.call("kv/put", key=b64(f"large {number}"), value=b64(str(number) * 200_000))
        before = everything(leader)
        stop(newest)
        leader.running.kill()

        # The whole snapshot of a member that waits is replaced by a checkpoint, which is much smaller.
        for member in (leader, newest):
            cluster.start_quorate(member).says("waits until Quorate runs in the place of every member")
            [snapshot] = (it for it in cluster.directory(member).glob("snapshot-*") if it.suffix != ".tmp")
            wait_until("a checkpoint", lambda snapshot=snapshot: snapshot.stat().st_size < 200_000)

        cluster.start_quorate(oldest).says(READY)
        assert everything(oldest) == before


def test_a_backup_keeps_what_only_quorate_has_through_either_tool(release):
    with Swappable(release, 1) as cluster:
        member = cluster.members[0]
        quorate = (PROGRAM, "--endpoints", member.url)
        of_etcd, backup = cluster.place / "of-etcd", cluster.place / "backup"
        member.call("kv/put", key=b64("color"), value=b64("green"))
        cluster.etcdctl("snapshot", "save", of_etcd)
        assert "1 keys, 0 jobs" in run(PROGRAM, "snapshot", "status", of_etcd).stdout

        stop(member)
        cluster.start_all(PROGRAM)
        run(*quorate, "job", "submit", "--id", "kept", "--", "true")
        cluster.etcdctl("snapshot", "save", backup)
        assert "1 keys, 1 jobs" in run("sh", "-c", 'cat "$1" | "$0" snapshot status -', PROGRAM, backup).stdout

        def starts_with_all(*flags):
            cluster.start_all(PROGRAM, *flags)
            assert "kept" in run(*quorate, "job", "list").stdout
            assert cluster.etcdctl("get", "color", "--print-value-only") == "green\n"

        stop(member)
        cluster.restore(backup)
        starts_with_all()

        stop(member)
        shutil.rmtree(cluster.directory(member))
        members = f"1={member.peer.removeprefix('http://')}/{member.client}"
        run(
            PROGRAM,
            "snapshot",
            "restore",
            backup,
            "--node",
            1,
            "--members",
            members,
            "--data-dir",
            cluster.directory(member),
        )
        starts_with_all("--initial-cluster-state", "existing")

        stop(member)
        shutil.rmtree(cluster.directory(member))
        as_etcdutl = ("--name", member.name, "--initial-cluster", f"{member.name}={member.peer}")
        run(PROGRAM, "snapshot", "restore", backup, *as_etcdutl, "--data-dir", cluster.directory(member))
        starts_with_all()


def test_files_that_cannot_be_taken_over_are_refused_by_their_cause(release):
    with Swappable(release, 1) as cluster:
        member = cluster.members[0]
        directory = cluster.directory(member)
        etcd = member.running
        for number in range(20):
            member.call("kv/put", key=b64(f"key {number}"), value=b64("a value to be found"))
        cluster.etcdctl("snapshot", "save", cluster.place / "backup")

        assert "is in use: stop the etcd" in failed_start(cluster, member)
        assert [path.name for path in directory.iterdir()] == ["member"]
        member.running = etcd
        stop(member)

        def changed(data):
            return data.replace(b"a value to be found", b"a value to be fOund", 1)

        log = next((directory / "member/wal").glob("*.wal"))
        for file, damage, cause in (
            (directory / "member/snap/db", lambda data: data[:10_000], "db is cut short"),
            (directory / "member/snap/db", lambda data: bytes(len(data)), "db is damaged"),
            (log, changed, "does not match its checksum"),
        ):
            whole = file.read_bytes()
            file.write_bytes(damage(whole))
            assert cause in refusal(cluster, member)
            file.write_bytes(whole)

        whole = (cluster.place / "backup").read_bytes()
        for damaged, cause in ((whole[:-5_000], "is cut short"), (changed(whole), "SHA-256 differs")):
            (cluster.place / "damaged").write_bytes(damaged)
            assert cause in run(PROGRAM, "snapshot", "status", cluster.place / "damaged", check=False).stderr

        # An etcd that has run on its old files has another history than the master beside it.
        cluster.start_all(PROGRAM)
        stop(member)
        cluster.use(release / "etcd")
        cluster.start(member).says("member and proxy")
        (directory / "proxy").unlink()
        cluster.start_all(release / "etcd")
        assert "and other data of etcd" in refusal(cluster, member)
        (directory / "member").rename(cluster.place / "aside")
        cluster.start_all(PROGRAM)
        assert member.call("kv/range", key=b64("key 19"))["count"] == "1"


@pytest.mark.stage("extended")
def test_keys_of_the_v2_api_and_learners_are_refused():
    with Swappable(RELEASES[0], 1, "--enable-v2") as cluster:
        member = cluster.members[0]
        learner = member.call("cluster/member/add", peerURLs=["http://127.0.0.1:1"], isLearner=True)["member"]["ID"]
        second = json.dumps({"peerURLs": ["http://127.0.0.1:2"], "isLearner": True})
        assert "too many learner" in member.request("/v3/cluster/member/add", second)[1]
        assert f"the member {int(learner):x} is a learner" in refusal(cluster, member)

        cluster.start_all(RELEASES[0] / "etcd")
        member.call("cluster/member/remove", ID=learner)
        stop(member)
        taken_over = cluster.place / "copy"
        shutil.copytree(cluster.directory(member), taken_over)
        cluster.start_all(PROGRAM, "--data-dir", taken_over)
        stop(member)

        cluster.start_all(RELEASES[0] / "etcd")
        form = {"Content-Type": "application/x-www-form-urlencoded"}
        assert member.request("/v2/keys/queue", "value=1", **form)[0] == 201
        assert "keys of etcd's v2 API" in refusal(cluster, member)


def test_a_log_in_a_directory_of_its_own_is_read_and_may_stay_behind(release, tmp_path):
    with Swappable(release, 1, "--wal-dir", tmp_path / "wal", "--backend-batch-interval=1h") as cluster:
        member = cluster.members[0]
        member.call("kv/put", key=b64("only in the log"))
        member.running.kill()
        cluster.start_all(PROGRAM)
        stop(member)

        shutil.rmtree(cluster.directory(member) / "member")
        cluster.start_all(PROGRAM)
        assert member.call("kv/range", key=b64("only in the log"))["count"] == "1"

        # That log must not be applied to a backup that was restored beside it.
        cluster.etcdctl("snapshot", "save", tmp_path / "backup")
        stop(member)
        cluster.restore(tmp_path / "backup")
        assert "holds a log, and --wal-dir is" in refusal(cluster, member)


@pytest.mark.stage("extended")
def test_a_survivor_goes_on_alone_with_etcds_flag_for_that():
    with Swappable(RELEASES[0], 2, *PATIENT) as cluster:
        survivor, lost = cluster.members

        def goes_on_alone(count):
            for member in cluster.members:
                member.running.kill()
            cluster.use(PROGRAM)
            cluster.start(survivor, "--force-new-cluster").says(READY)
            assert [it["name"] for it in survivor.call("cluster/member/list")["members"]] == [survivor.name]
            assert survivor.call("kv/range", key=b64("a"), range_end=b64("z"))["count"] == count

        survivor.call("kv/put", key=b64("on etcd"))
        goes_on_alone("1")

        survivor.call("cluster/member/add", peerURLs=[lost.peer])
        shutil.rmtree(cluster.directory(lost))
        cluster.start(lost, "--initial-cluster-state=existing").says(READY)
        survivor.call("kv/put", key=b64("on Quorate"))
        goes_on_alone("2")
        goes_on_alone("2")
