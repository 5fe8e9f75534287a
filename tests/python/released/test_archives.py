"""What each released program has stored opens whole, and goes on from where it was."""

import json
import time

import pytest
from archive import ARCHIVES, ENDPOINT, MEMBERS, Archive, missing
from members import wait_until

# The archives that tests/released/make wrote.
MADE = range(1, 7)
# Each file of level 7's archive, with the command that printed it.
LEVEL_7 = {
    "kv": "kv list",
    "job": "job list",
    "lease": "lease list",
    "project": "project list",
    "source": "source list",
    "collection": "collection list",
    "tenant": "tenant list",
    "config": "config list",
    "user": "user list",
    "role": "role list",
    "history": "kv get key/007 --revision 200",
    "job-web": "job show web",
    "job-web-events": "job events web",
    "task": "task status",
}
# These say where things run, and a restored cluster has lost all executors and workers.
PLACEMENTS = {"job", "job-web", "job-web-events", "source", "task"}


def test_each_archive_has_its_tests():
    assert {file.name for file in ARCHIVES.glob("*.tar.xz")} == {f"level-{level}.tar.xz" for level in [*MADE, 7]}


@pytest.mark.parametrize("level", MADE)
def test_an_archive_is_replayed_started_and_restored(level):
    with Archive(level) as archive:
        archive.tape()
        archive.plain_start()
        archive.runs_again()
        archive.restore()

        # The steps compare these three field by field.
        assert set(archive.said) - archive.compared <= {"status", "id", "tso"}


@pytest.fixture
def level_7():
    with Archive(7) as archive:
        # It moves with every entry of the log.
        del archive.said["config"]["position"]
        yield archive


def printed(archive, name):
    """What the command of this file prints now, without what the calendar has added to the schedule since."""
    found = archive.ask(*LEVEL_7[name].split())
    if name != "job":
        return found

    jobs = {job["id"]: job for job in archive.said["job"]["jobs"]}
    next_run = jobs["nightly"]["progress"]["next_run_wall_ms"]
    if time.time() * 1000 > next_run:
        found["jobs"] = [job for job in found["jobs"] if job["id"] in jobs]
        found["jobs"][0]["progress"]["next_run_wall_ms"] = next_run
    return found


def test_level_7_starts_with_all_that_it_had(level_7):
    assert set(level_7.said) == set(LEVEL_7)
    assert "whole" in level_7.run("wal", "verify", "--data-dir", level_7.place / "master-1")

    level_7.master("master-1", "--executor-ttl", "10m")

    # The sources first, since they change when the lease of their worker ends.
    for name in ["source", *sorted(LEVEL_7.keys() - {"source", "task"})]:
        assert missing(level_7.said[name], printed(level_7, name)) is None, name

    # The position of a task is stored at its target, and only a worker that runs the task reports it.
    (subtask,) = level_7.said["task"]["subtasks"]
    assert missing({"subtasks": [{**subtask, "position": ""}]}, printed(level_7, "task")) is None

    shared = level_7.place / "shared-dir"
    level_7.ask("source", "delete", "shop")
    level_7.start("worker", "--endpoints", ENDPOINT, "worker", "run", "--name", "w", "--shared-dir", shared)
    level_7.ask("task", "resume", "copy")
    wait_until("its position", lambda: printed(level_7, "task")["subtasks"][0]["position"] == subtask["position"])


def test_level_7_is_restored_from_its_snapshot(level_7):
    place = ("--node", "1", "--members", MEMBERS, "--data-dir", level_7.place / "restored")
    level_7.run("snapshot", "restore", level_7.place / "saved.snapshot", *place)
    level_7.master("restored")

    for name in LEVEL_7.keys() - PLACEMENTS:
        assert missing(level_7.said[name], printed(level_7, name)) is None, name

    for name, listed, placement in [
        ("job", "jobs", {"counts"}),
        ("source", "sources", {"epoch", "worker", "waiting"}),
        ("task", "subtasks", {"position", "stage", "unit", "worker", "waiting"}),
    ]:
        kept = [{key: row[key] for key in row.keys() - placement} for row in level_7.said[name][listed]]
        assert missing(kept, printed(level_7, name)[listed]) is None


def test_the_jobs_of_level_7_run_again(level_7):
    level_7.master("master-1", "--executor-ttl", "2s", "--executor-grace", "1500ms")
    level_7.start("agent", "agent", "--name", "new", "--endpoints", ENDPOINT, "--labels", "zone=a", "--slots", "8")

    def has_moved():
        tasks = level_7.ask("job", "show", "web")["task_list"]
        return all(task["state"] == "online" and task["executor"] != 1 and task["version"] == 2 for task in tasks)

    wait_until("the service on the new executor", has_moved)

    # The schedule still has its steps, and finds its secret.
    level_7.run("--endpoints", ENDPOINT, "job", "run", "nightly", "--watch")
    steps = [job for job in level_7.ask("job", "list")["jobs"] if job["id"].endswith((".export", ".report"))]
    assert len(steps) >= 4 and all(job["state"] == "finished" for job in steps)


def test_the_task_of_level_7_goes_on_from_its_checkpoint(level_7):
    shared = level_7.place / "shared-dir"
    source = shared / "orders.log"
    checkpoint = shared / "copy/.orders.checkpoint"
    before = json.loads(checkpoint.read_text())

    # A worker that began anew would copy this mark.
    copied = source.read_bytes()
    source.write_bytes(b"X" + copied[1:] + b"a later line\n")

    level_7.master("master-1")
    level_7.ask("source", "delete", "shop")
    level_7.start("worker", "--endpoints", ENDPOINT, "worker", "run", "--name", "new", "--shared-dir", shared)
    level_7.ask("task", "resume", "copy")

    wait_until("the later line", lambda: json.loads(checkpoint.read_text())["bytes"] > before["bytes"])
    assert (shared / "copy/orders").read_bytes() == copied + b"a later line\n"
    assert json.loads(checkpoint.read_text())["epoch"] > before["epoch"]
