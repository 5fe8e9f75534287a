"""The archive that make_level.py wrote opens whole, and its service and its vector store go on."""

import json

import pytest
from archive import ENDPOINT, MEMBERS, Archive, eventually, missing
from example_store import ExampleStore
from packing import LEVELS, ArchivedMaster

# A restore frees the tasks, and seals the segments.
CHANGED_BY_RESTORE = {"job list", "job events web", "segment list", "query-node list"}


@pytest.fixture(params=LEVELS)
def archive(request):
    with Archive(request.param) as archive:
        yield archive


def assert_prints_the_same(archive, but=()):
    for line, said in archive.said["printed"].items():
        assert line in but or missing(said, archive.ask(*line.split())) is None, line


def assert_has_its_rows(archive):
    for participant in archive.ask("participant", "list")["participants"]:
        removal = json.dumps({"id": participant["id"], "stopped": True})
        assert ArchivedMaster().request("/v1/participants/remove", removal)[0] == 200

    store = ExampleStore(archive)
    assert store.rows() == [1, 2, 3]
    store.insert(4)
    assert store.rows() == [1, 2, 3, 4]


def test_it_starts_with_all_that_it_had(archive):
    assert "whole" in archive.run("wal", "verify", "--data-dir", archive.place / "master-1")
    archive.master("master-1", "--executor-ttl", "10m")

    assert_prints_the_same(archive)
    assert_has_its_rows(archive)


def test_it_is_restored_and_its_service_keeps_its_options(archive):
    place = ("--node", "1", "--members", MEMBERS, "--data-dir", archive.place / "restored")
    archive.run("snapshot", "restore", archive.place / "saved.snapshot", *place)
    archive.master("restored")

    assert_prints_the_same(archive, but=CHANGED_BY_RESTORE)
    assert_has_its_rows(archive)

    archive.ask("job", "rollback", "web")
    archive.start("spot", "agent", "--name", "spot", "--endpoints", ENDPOINT, "--labels", "spot=yes")
    eventually("the earlier version shuns it", lambda: "!spot" in str(archive.ask("job", "show", "web")["waiting"]))
