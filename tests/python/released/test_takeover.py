"""A directory that a released program has taken over from etcd opens whole, and goes on."""

import json
import shutil

import pytest
from archive import missing
from members import b64
from packing import TAKEOVERS, unpack
from programs import PROGRAM
from swapping import Session, checksums
from takeover import OneMember, seen


@pytest.fixture(params=TAKEOVERS)
def cluster(request):
    """Not started yet."""
    cluster = OneMember()
    unpack(request.param, cluster.place)
    assert {file.name for file in cluster.place.iterdir()} == {"master-1", "etcd.json", "quorate.json", "etcd"}

    cluster.use(PROGRAM)
    return cluster


def assert_has_all(cluster, name):
    said = json.loads((cluster.place / name).read_text())
    found = seen(cluster.members[0])

    assert missing(said, found) is None
    for part in ("keys", "leases", "users", "roles"):
        assert said[part] and found[part].keys() == said[part].keys(), part


def test_it_has_what_etcd_and_the_release_wrote_and_takes_more(cluster):
    (member,) = cluster.members
    etcds_files = checksums(cluster.directory(member) / "member")

    with cluster:
        assert_has_all(cluster, "quorate.json")
        assert member.call("auth/authenticate", name="bob", password="set under Quorate")["token"]

        root = Session(member, "root")
        newest = max(map(int, seen(member)["keys"]))
        written = Session(member, "alice").call("kv/put", key=b64("a/new"), value=b64("today"))
        assert int(written["header"]["revision"]) == newest + 1

        # This lease was granted by etcd.
        root.call("lease/revoke", ID=2)
        assert "kvs" not in root.call("kv/range", key=b64("leased/2"))

        later = seen(member)
        member.running.kill()
        cluster.start_all(PROGRAM)
        assert seen(member) == later
        assert checksums(cluster.directory(member) / "member") == etcds_files
        assert all((cluster.directory(member) / name).exists() for name in ("proxy", "member/taken-over"))


def test_it_needs_etcds_files_no_longer(cluster):
    shutil.rmtree(cluster.directory(cluster.members[0]) / "member")

    with cluster:
        assert_has_all(cluster, "quorate.json")


def test_etcds_files_in_it_are_taken_over_anew(cluster):
    directory = cluster.directory(cluster.members[0])
    old = directory.rename(cluster.place / "old")
    directory.mkdir()
    (old / "member").rename(directory / "member")

    with cluster:
        assert_has_all(cluster, "etcd.json")
