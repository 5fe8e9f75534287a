"""A swap can be rehearsed, and neither it nor a later start serves data that the operator has not chosen."""

import json
import shutil

import pytest
from members import PATIENT, READY, Member, b64, run, wait_until
from programs import PROGRAM
from swapping import EVERYTHING, PASSWORDS, RELEASES, Swappable, add_users, error_in, refusal, stop


def test_a_rehearsal_reports_on_a_running_etcd_and_makes_no_file():
    with Swappable(RELEASES[1], 2, "--pre-vote", *PATIENT) as cluster:
        member, other = cluster.members
        member.call("kv/put", key=b64("large"), value=b64("v" * 5_000))
        add_users(member)
        root = {"ETCDCTL_USER": f"root:{PASSWORDS['root']}"}
        files = set(cluster.place.rglob("*"))

        assert "set ETCDCTL_USER" in cluster.rehearse(member).stderr
        assert "no put would succeed" in cluster.rehearse(member, "--quota-backend-bytes=1000", **root).stderr
        assert "has no files of etcd" in cluster.rehearse(member, "--data-dir", cluster.place / "typo").stderr

        done = cluster.rehearse(
            member, "--max-request-bytes=4000", "--auto-tls", "--listen-metrics-urls=https://127.0.0.1:1", **root
        )
        assert done.returncode == 0, done.stderr
        for text in (
            "without effect: flag --pre-vote",
            "1 keys",
            "cannot be written again",
            f"agrees with that of {other.name}",
            "MiB are free",
            "Patroni",
        ):
            assert text in done.stdout
        assert set(cluster.place.rglob("*")) == files


@pytest.mark.stage("extended")
def test_a_rehearsal_never_advises_to_start_a_member_that_runs():
    with Swappable(RELEASES[0], 1) as cluster:
        voter, added = cluster.members[0], Member("added")

        def assert_advice(member, *flags, saying):
            done = cluster.rehearse(member, *flags)
            assert done.returncode == 1 and saying in done.stderr, done.stderr
            assert "start" not in done.stderr, done.stderr

        assert_advice(voter, "--advertise-client-urls", added.url, saying="pass the --advertise-client-urls")
        assert_advice(voter, "--advertise-client-urls=unix://socket:0", saying="add a unique http or https URL")

        learner = voter.call("cluster/member/add", peerURLs=[added.peer], isLearner=True)["member"]["ID"]
        cluster.members.append(added)
        cluster.start(added, "--initial-cluster-state=existing").says(READY)
        assert_advice(added, saying="`etcdctl member promote`")
        assert_advice(voter, saying="is a learner: promote or remove it")

        wait_until(
            "the promotion", lambda: voter.request("/v3/cluster/member/promote", json.dumps({"ID": learner}))[0] == 200
        )
        stop(added)
        assert_advice(voter, saying="check that the cluster has a leader")


def test_a_diverged_member_is_named_by_the_rehearsal_and_overrules_nobody():
    with Swappable(RELEASES[0], 2, *PATIENT) as cluster:
        cluster.leader().call("kv/put", key=b64("order"), value=b64("it is paid"))
        for member in cluster.members:
            member.call("kv/range", key=b64("order"))
        cluster.stop_all()

        database = cluster.directory(cluster.members[0]) / "member/snap/db"
        database.write_bytes(database.read_bytes().replace(b"it is paid", b"it is open"))
        started = [cluster.start_quorate(member) for member in cluster.members]
        refused = wait_until(
            "a refusal", lambda: next((it for it in cluster.members if it.running.process.poll()), None)
        )
        error = error_in(refused.running.output())
        assert "have diverged (the key `order` differs at revision 2)" in error
        assert not any(READY in running.output() for running in started)

        # Nothing has begun, so nothing keeps etcd from starting.
        cluster.stop_all()
        cluster.start_all(RELEASES[0] / "etcd")
        assert error_in(cluster.rehearse(refused).stderr) == error


@pytest.mark.stage("extended")
def test_a_member_that_has_missed_the_last_write_fails_the_rehearsal_on_both_sides():
    with Swappable(RELEASES[0], 2, *PATIENT) as cluster:
        asked = cluster.leader()
        for _ in range(2):
            asked.call("kv/put", key=b64("a"))
        asked.call("kv/compaction", revision=3)

        # etcd's issue 21432: only the member that was asked notices the compacted revision. The other puts.
        operations = [{"request_put": {"key": b64("lock")}}, {"request_range": {"key": b64("a"), "revision": 2}}]
        assert "compacted" in asked.request("/v3/kv/txn", json.dumps({"success": operations}))[1]
        for member in cluster.members:
            assert "one has reached revision 4, and the other only 3" in cluster.rehearse(member).stderr


def test_a_backup_that_is_restored_beside_quorates_files_is_not_ignored():
    with Swappable(RELEASES[0], 1) as cluster:
        member = cluster.members[0]
        directory = cluster.directory(member)
        member.call("kv/put", key=b64("day"), value=b64("friday"))
        cluster.etcdctl("snapshot", "save", cluster.place / "backup")
        stop(member)
        cluster.restore(cluster.place / "backup")
        shutil.copytree(directory / "member", cluster.place / "restored")
        cluster.start_all(PROGRAM)
        stop(member)

        database = directory / "member/snap/db"
        shutil.copyfile(cluster.place / "restored/snap/db", database)
        assert "or was restored here" in refusal(cluster, member)

        # A copy of the whole directory has other times throughout, and the same content.
        (directory / "member/taken-over").touch()
        assert "swapped already" in cluster.rehearse(member).stdout

        database.write_bytes(database.read_bytes().replace(b"friday", b"sunday"))
        assert "or was restored here" in refusal(cluster, member)

        shutil.rmtree(directory / "member")
        shutil.copytree(cluster.place / "restored", directory / "member")
        assert "or was restored here" in refusal(cluster, member)


@pytest.mark.stage("extended")
def test_a_member_that_was_not_restored_overrules_no_others():
    with Swappable(RELEASES[0], 3) as cluster:
        old, *restored = cluster.members
        for _ in range(20):
            old.call("kv/put", key=b64("day"), value=b64("friday"))
        cluster.etcdctl("snapshot", "save", cluster.place / "backup")
        old.call("kv/put", key=b64("day"), value=b64("a mistake"))
        cluster.stop_all()

        shutil.copytree(cluster.directory(old), cluster.place / "kept")
        cluster.restore(cluster.place / "backup")
        shutil.rmtree(cluster.directory(old))
        (cluster.place / "kept").rename(cluster.directory(old))
        for running in [cluster.start(member) for member in restored]:
            running.says(READY)
        cluster.stop_all()

        cluster.start_quorate(old).says("waits until Quorate runs")
        assert "was restored from a backup of revision 21" in refusal(cluster, restored[0])


@pytest.mark.stage("extended")
def test_each_bump_of_the_revision_counts_from_the_last():
    with Swappable(RELEASES[0], 1) as cluster:
        member, backup = cluster.members[0], cluster.place / "backup"
        member.call("kv/put", key=b64("a"))
        cluster.etcdctl("snapshot", "save", backup)
        own = ("--name", member.name, "--initial-advertise-peer-urls", member.peer)

        for revision in (1002, 2002):
            stop(member)
            shutil.rmtree(directory := cluster.directory(member))
            run(PROGRAM, "snapshot", "restore", backup, *own, "--data-dir", directory, "--bump-revision=1000")
            cluster.start_all(PROGRAM)
            cluster.etcdctl("snapshot", "save", backup)

            # etcdutl bumps from the revision that it prints here.
            assert json.loads(cluster.etcdutl("snapshot", "status", backup, "-w", "json"))["revision"] == revision

        stop(member)
        cluster.restore(backup)
        cluster.start_all(RELEASES[0] / "etcd")
        assert [item["key"] for item in member.call("kv/range", **EVERYTHING)["kvs"]] == [b64("a")]


def test_flags_that_etcd_takes_on_its_own_directory_are_taken():
    with Swappable(RELEASES[0], 1) as cluster:
        member = cluster.members[0]
        stop(member)
        settings = cluster.place / "helm.yml"
        settings.write_text(
            f"data-dir: {cluster.directory(member)}\n"
            f"listen-client-urls: {member.url}\nlisten-peer-urls: {member.peer}\n"
            "discovery: http://127.0.0.1:9/old\ninitial-cluster: default=https://localhost:2380\n"
            "auto-compaction-mode: revision\nauto-compaction-retention: 5m\nquota-backend-bytes: 8.589934592e+09\n"
        )

        cluster.start_all(PROGRAM, "--config-file", settings)
        assert member.metric("etcd_server_quota_backend_bytes") == 8 << 30
        assert "helm.yml: discovery" in member.running.output()
