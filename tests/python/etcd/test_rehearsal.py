"""A swap can be rehearsed, and neither it nor a later start serves data that the operator has not chosen."""

import json
import shutil

from members import PATIENT, READY, b64, wait_until
from programs import PROGRAM
from swapping import PASSWORDS, RELEASES, Swappable, add_users, error_in, refusal, stop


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

        # A copy has other times, and the same content.
        database = directory / "member/snap/db"
        database.touch()
        assert "swapped already" in cluster.rehearse(member).stdout

        database.write_bytes(database.read_bytes().replace(b"friday", b"sunday"))
        assert "or was restored here" in refusal(cluster, member)

        shutil.rmtree(directory / "member")
        shutil.copytree(cluster.place / "restored", directory / "member")
        assert "or was restored here" in refusal(cluster, member)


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
