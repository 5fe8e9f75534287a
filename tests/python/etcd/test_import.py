"""`quorate import etcd --follow` from a real etcd, through all that may happen while it runs."""

import signal

import pytest
from cluster import EtcdCluster
from members import SOON, b64, run, wait_until
from programs import PROGRAM
from swapping import EVERYTHING, PASSWORDS, RELEASES, Session, Swappable, add_users, change_at_random

FOLLOWING = "following its changes"


def importing(source, target):
    login = ("env", f"QUORATE_FROM_PASSWORD={PASSWORDS['root']}")
    return (
        *login,
        PROGRAM,
        "--endpoints",
        target.client,
        "import",
        "etcd",
        "--from",
        source.client,
        "--from-user",
        "root",
    )


def keys(member):
    return Session(member, "root").call("kv/range", **EVERYTHING).get("kvs", [])


@pytest.mark.parametrize(
    "release",
    [pytest.param(RELEASES[0], marks=pytest.mark.stage("extended")), *RELEASES[1:]],
    ids=lambda release: str(RELEASES.index(release)),
)
def test_an_import_outlasts_compactions_the_end_of_its_token_and_its_own_restart(release):
    with Swappable(release, 1) as old, EtcdCluster(PROGRAM, 1) as new:
        source, target = old.members[0], new.members[0]
        root = Session(source, "root")
        add_users(source)
        change_at_random(source, seed=1, steps=40)

        def changes_and_compacts(seed):
            change_at_random(source, seed, steps=40)
            root.call("kv/compaction", revision=root.call("kv/put", key=b64("last"))["header"]["revision"])

        first = new.spawn(*importing(source, target), "--follow")
        first.says(FOLLOWING)
        first.kill()
        changes_and_compacts(2)

        second = new.spawn(*importing(source, target), "--follow")
        second.says(FOLLOWING)
        assert keys(target) == keys(source)

        # The restart ends its watch and its token, and it comes back to a history that lacks its revision.
        second.process.send_signal(signal.SIGSTOP)
        source.running.kill()
        old.start_all(release / "etcd")
        changes_and_compacts(3)
        second.process.send_signal(signal.SIGCONT)
        wait_until("the same keys", lambda: second.process.poll() is not None or keys(target) == keys(source))

        change_at_random(source, seed=4, steps=10)
        second.process.send_signal(signal.SIGINT)
        assert second.process.wait(SOON) == 0

        target.call("auth/enable")
        assert keys(target) == keys(source)
        leases = [
            {it["ID"] for it in Session(member, "root").call("lease/leases")["leases"]} for member in (source, target)
        ]
        assert leases[0] <= leases[1] <= {"1", "2", str(2**62)}
        assert [Session(target, "alice").tries("kv/range", key=b64(key))[0] for key in "ac"] == [200, 403]


@pytest.mark.stage("extended")
def test_an_import_does_not_go_on_where_others_have_written():
    with Swappable(RELEASES[1], 1) as old, EtcdCluster(PROGRAM, 1) as new:
        source, target = old.members[0], new.members[0]
        add_users(source)
        change_at_random(source, seed=1, steps=10)
        first = new.spawn(*importing(source, target), "--follow")
        first.says(FOLLOWING)
        first.kill()

        revision = target.call("kv/put", key=b64("of a client"))["header"]["revision"]
        change_at_random(source, seed=2, steps=1)
        assert "somebody has written to it" in run(*importing(source, target), check=False).stderr
        target.call("kv/compaction", revision=revision)
        assert "somebody has written to it" in run(*importing(source, target), check=False).stderr
        assert target.call("kv/range", key=b64("of a client"))["count"] == "1"


@pytest.mark.stage("extended")
def test_an_import_fails_if_the_etcd_was_restored_to_other_values():
    with Swappable(RELEASES[0], 1) as old, EtcdCluster(PROGRAM, 1) as new:
        source, target = old.members[0], new.members[0]
        old.etcdctl("snapshot", "save", old.place / "backup")
        old.etcdctl("put", "a", "undone")
        running = new.spawn(*importing(source, target), "--follow")
        running.says(FOLLOWING)

        source.running.kill()
        old.restore(old.place / "backup")
        old.start_all(RELEASES[0] / "etcd")
        old.etcdctl("put", "a", "redone")
        running.process.send_signal(signal.SIGINT)

        assert running.process.wait(SOON) == 1
        assert "the key `a` is not as the etcd has it" in running.output()


def test_an_import_fails_for_users_that_it_cannot_copy_unless_they_are_left_out():
    with Swappable(RELEASES[0], 1) as old, EtcdCluster(PROGRAM, 1) as new:
        source, target = old.members[0], new.members[0]
        add_users(source)
        Session(source, "root").call("auth/role/grant", name="team", perm={"permType": "READ", **EVERYTHING})
        Session(source, "root").call("auth/user/changepw", name="alice", password=PASSWORDS["root"])
        as_alice = (*importing(source, target)[:-1], "alice")

        refused = run(*as_alice, check=False)
        assert refused.returncode == 1 and "root role on both clusters" in refused.stderr
        assert "imported" in run(*as_alice, "--without-users").stdout


@pytest.mark.stage("extended")
def test_a_value_is_imported_if_both_sides_allow_its_size():
    limit = "--max-request-bytes=10000000"
    with Swappable(RELEASES[0], 1, limit) as old:
        source = old.members[0]
        source.call("kv/put", key=b64("large"), value=b64("v" * 8_000_000))
        add_users(source)

        with EtcdCluster(PROGRAM, 1) as new:
            said = run(*importing(source, new.members[0]), check=False).stderr
            assert "the key `large`" in said and "--max-request-bytes" in said

        with EtcdCluster(PROGRAM, 1, limit) as new:
            assert "1 keys" in run(*importing(source, new.members[0])).stdout
