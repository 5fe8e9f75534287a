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


@pytest.mark.parametrize("release", RELEASES, ids=lambda release: str(RELEASES.index(release)))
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


def test_an_import_does_not_go_on_where_others_have_written():
    with Swappable(RELEASES[1], 1) as old, EtcdCluster(PROGRAM, 1) as new:
        source, target = old.members[0], new.members[0]
        add_users(source)
        change_at_random(source, seed=1, steps=10)
        first = new.spawn(*importing(source, target), "--follow")
        first.says(FOLLOWING)
        first.kill()

        target.call("kv/put", key=b64("of a client"))
        assert "somebody has written to it" in run(*importing(source, target), check=False).stderr
        assert target.call("kv/range", key=b64("of a client"))["count"] == "1"
