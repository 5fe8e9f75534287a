"""Each archive that make_level.py wrote opens whole, and its jobs and its vector store continue."""

import json

import pytest
from archive import ENDPOINT, MEMBERS, Archive, eventually, missing
from example_store import ExampleStore
from packing import LEVELS, ArchivedMaster

# A restore frees the tasks, and seals the segments.
CHANGED_BY_RESTORE = {"job list", "job events web", "segment list", "query-node list", "volume list"}

from_level_11 = pytest.mark.parametrize("archive", LEVELS[1:], indirect=True)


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


@from_level_11
def test_its_executor_reports_its_result_and_keeps_its_volume(archive):
    archive.master("master-1")
    archive.start("kept", "agent", "--name", "kept", "--endpoints", ENDPOINT, "--slots", "8")

    # Without the recorded result, the job would fail as interrupted.
    eventually("the job has ended", lambda: archive.ask("job", "show", "once")["state"] != "running")
    assert archive.ask("job", "show", "once")["state"] == "finished"

    logs = ("--endpoints", ENDPOINT, "job", "logs", "store")
    eventually("the second start on the volume", lambda: archive.run(*logs, check=False) == "started\nstarted\n")

    def versions():
        return [task["version"] for task in archive.ask("job", "show", "tried")["task_list"]]

    # The canary has restarted, so the promotion is refused until it has been healthy for long enough.
    assert versions() == [2, 1]
    eventually("the promotion", lambda: archive.run("--endpoints", ENDPOINT, "job", "promote", "tried", check=False))
    eventually("the rest of the update", lambda: versions() == [2, 2])


@from_level_11
def test_its_session_tells_a_retry_from_a_different_request(archive):
    archive.master("master-1")
    request, response = archive.said["put"]["request"], archive.said["put"]["response"]

    def put(**changes):
        status, text = ArchivedMaster().request("/v1/key-value-store/put", json.dumps(request | changes))
        return status, json.loads(text)

    assert put() == (200, response)
    assert "request_id.sequence is 1" in put(value="")[1]["message"]
