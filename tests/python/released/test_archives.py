"""What each released program has stored opens whole, and goes on from where it was."""

import json
import time

import pytest
from archive import ENDPOINT, MEMBERS, Archive, eventually, missing
from packing import ARCHIVES, INITS, LEVELS, LOADS, OUTPUTS, TAKEOVERS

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
LEVEL_9 = LEVEL_7 | {f"job-{job}": f"job show {job}" for job in ("api", "boxed", "each", "overdue")}
LEVEL_10 = LEVEL_9 | {f"job-{job}": f"job show {job}" for job in ("none", "stays")}
COMMANDS = {"level-7": LEVEL_7, "level-9": LEVEL_9, "level-10-0.4.0": LEVEL_10}
# What these archives have besides.
STORED = {"master-1", "saved.snapshot", "shared-dir"}
# The keys that tell where the job `api` of level 9 listens.
PUBLISHED = ["/_services/api/admin/0", "/_services/api/http/0", "proxy/api/0"]
# How many numbers a large value of level 9 has.
COUNTED = 901
# These say where things run, and a restored cluster has lost all executors and workers.
PLACEMENTS = {"job", "job-web", "job-web-events", "job-api", "job-boxed", "job-each", "job-stays", "source", "task"}
# The fields of a job that follow from where its tasks run.
OF_TASKS = {"counts", "health", "healthy_tasks"}

with_value_files = pytest.mark.parametrize("archive", ["level-9", "level-10-0.4.0"], indirect=True)


def test_each_archive_has_its_tests():
    tested = {*(f"level-{level}" for level in MADE), *COMMANDS, *LEVELS, *INITS, *TAKEOVERS, *LOADS, *OUTPUTS}
    assert {file.name for file in ARCHIVES.glob("*.tar.xz")} == {f"{name}.tar.xz" for name in tested}


@pytest.mark.parametrize("level", MADE)
def test_an_archive_is_replayed_started_and_restored(level):
    with Archive(f"level-{level}") as archive:
        archive.tape()
        archive.plain_start()
        archive.runs_again()
        archive.restore()

        # The steps compare these three field by field.
        assert set(archive.said) - archive.compared <= {"status", "id", "tso"}


@pytest.fixture(params=COMMANDS)
def archive(request):
    with Archive(request.param) as archive:
        files = {file.name for file in archive.place.iterdir()}
        assert files == STORED | {f"{name}.json" for name in COMMANDS[request.param]}

        # It moves with every entry of the log.
        del archive.said["config"]["position"]
        archive.said = without_usage(archive.said)
        yield archive


def without_usage(said):
    """Usage is measured live, and is not stored."""
    if isinstance(said, dict):
        return {name: without_usage(value) for name, value in said.items() if name != "usage"}
    return [without_usage(item) for item in said] if isinstance(said, list) else said


def printed(archive, name):
    """What the command of this file prints now, without what the calendar has added to the schedule since."""
    found = archive.ask(*LEVEL_10[name].split())
    if name != "job":
        return found

    jobs = {job["id"]: job for job in archive.said["job"]["jobs"]}
    next_run = jobs["nightly"]["progress"]["next_run_wall_ms"]
    if time.time() * 1000 > next_run:
        found["jobs"] = [job for job in found["jobs"] if job["id"] in jobs]
        nightly = next(job for job in found["jobs"] if job["id"] == "nightly")
        nightly["progress"]["next_run_wall_ms"] = next_run
    return found


def test_it_starts_with_all_that_it_had(archive):
    assert "whole" in archive.run("wal", "verify", "--data-dir", archive.place / "master-1")

    archive.master("master-1", "--executor-ttl", "10m")

    # The sources first, since they change when the lease of their worker ends.
    for name in ["source", *sorted(archive.said.keys() - {"source", "task"})]:
        assert missing(archive.said[name], printed(archive, name)) is None, name

    # The position of a task is stored at its target, and only a worker that runs the task reports it.
    (subtask,) = archive.said["task"]["subtasks"]
    assert missing({"subtasks": [{**subtask, "position": ""}]}, printed(archive, "task")) is None

    shared = archive.place / "shared-dir"
    archive.ask("source", "delete", "shop")
    archive.start("worker", "--endpoints", ENDPOINT, "worker", "run", "--name", "w", "--shared-dir", shared)
    archive.ask("task", "resume", "copy", "--no-wait")
    eventually("its position", lambda: printed(archive, "task")["subtasks"][0]["position"] == subtask["position"])


def test_it_is_restored_from_its_snapshot(archive):
    place = ("--node", "1", "--members", MEMBERS, "--data-dir", archive.place / "restored")
    archive.run("snapshot", "restore", archive.place / "saved.snapshot", *place)
    archive.master("restored")

    # A task that has lost its executor is no longer published.
    keys = archive.said["kv"]["items"]
    keys[:] = [key for key in keys if key["key"] not in PUBLISHED]

    # A system job has a task for each executor, and so none.
    for job in [*archive.said["job"]["jobs"], *archive.said.values()]:
        if job.get("type") == "system":
            job["tasks"] = 0

    for name in archive.said.keys() - PLACEMENTS:
        assert missing(archive.said[name], printed(archive, name)) is None, name

    for name, listed, placement in [
        ("job", "jobs", OF_TASKS),
        ("source", "sources", {"epoch", "worker", "waiting"}),
        ("task", "subtasks", {"position", "stage", "unit", "worker", "waiting"}),
    ]:
        kept = [{key: row[key] for key in row.keys() - placement} for row in archive.said[name][listed]]
        assert missing(kept, printed(archive, name)[listed]) is None

    for name in (archive.said.keys() & PLACEMENTS) - {"job", "job-web-events", "source", "task"}:
        job = archive.said[name]
        kept = {key: job[key] for key in job.keys() - {*OF_TASKS, "endpoints", "task_list", "waiting"}}
        assert missing(kept, printed(archive, name)) is None, name


def test_its_jobs_run_again(archive):
    archive.master("master-1", "--executor-ttl", "2s", "--executor-grace", "1500ms")
    archive.start("agent", "agent", "--name", "new", "--endpoints", ENDPOINT, "--labels", "zone=a", "--slots", "8")

    def has_moved():
        tasks = archive.ask("job", "show", "web")["task_list"]
        return all(task["state"] == "online" and task["executor"] != 1 and task["version"] == 2 for task in tasks)

    eventually("the service on the new executor", has_moved)

    # The schedule still has its steps, and finds its secret.
    archive.run("--endpoints", ENDPOINT, "job", "run", "nightly", "--watch")
    steps = [job for job in archive.ask("job", "list")["jobs"] if job["id"].endswith((".export", ".report"))]
    assert len(steps) >= 4 and all(job["state"] == "finished" for job in steps)

    if "job-api" in archive.said:
        assert_keeps_the_options_of_level_9(archive)


def assert_keeps_the_options_of_level_9(archive):
    """Ports with their keys, a task on each executor, an image and a time limit."""

    def online_on(job):
        return [task["executor"] for task in archive.ask("job", "show", job)["task_list"] if task["state"] == "online"]

    eventually("both jobs on the new executor", lambda: online_on("api") == online_on("each") == [2])
    (endpoint,) = eventually("its endpoint", lambda: archive.ask("job", "show", "api")["endpoints"])
    http = f"127.0.0.1:{endpoint['ports']['http']}"
    assert [archive.ask("kv", "get", key)["value"] for key in PUBLISHED] == ["127.0.0.1:9100", http, http]

    (waiting,) = archive.ask("job", "show", "boxed")["waiting"]
    # The old executor stays registered for a task that may run on there.
    executors = "one and 1 more" if "job-stays" in archive.said else "new"
    assert waiting["reason"] == f"no executor fits: no containers ({executors})"

    run = archive.ask("job", "run", "overdue")["id"]
    eventually("the end of its run", lambda: archive.ask("job", "show", run)["state"] == "failed")
    assert archive.ask("job", "show", run)["message"] == archive.said["job-overdue"]["message"]


def test_its_task_goes_on_from_its_checkpoint(archive):
    shared = archive.place / "shared-dir"
    source = shared / "orders.log"
    target = shared / "copy/orders"
    checkpoint = shared / "copy/.orders.checkpoint"
    before = json.loads(checkpoint.read_text())

    # A worker that began anew would overwrite this mark.
    marked = b"X" + target.read_bytes()[1:]
    assert target.read_bytes() == source.read_bytes() != marked
    target.write_bytes(marked)
    source.write_bytes(source.read_bytes() + b"a later line\n")

    archive.master("master-1")
    archive.ask("source", "delete", "shop")
    archive.start("worker", "--endpoints", ENDPOINT, "worker", "run", "--name", "new", "--shared-dir", shared)
    archive.ask("task", "resume", "copy", "--no-wait")

    eventually("the later line", lambda: json.loads(checkpoint.read_text())["bytes"] > before["bytes"])
    assert target.read_bytes() == marked + b"a later line\n"
    assert json.loads(checkpoint.read_text())["epoch"] > before["epoch"]


def assert_has_old_values(archive):
    """Only the value files have these. The value of a revision counts up from that revision's distance to the first."""
    newest = {key["key"]: key for key in archive.said["kv"]["items"] if key["key"].startswith("large/")}
    first = min(key["create_revision"] for key in newest.values())
    last = max(key["mod_revision"] for key in newest.values())

    # The keys were written in turns, so these reads find every version.
    versions = {}
    for revision in [*range(first, last, len(newest)), last]:
        for key in archive.ask("kv", "get", "large/", "--prefix", "--revision", str(revision))["items"]:
            versions[key["mod_revision"]] = key["value"]

    assert sorted(versions) == list(range(first, last + 1))
    for revision, value in versions.items():
        assert value == ",".join(str(revision - first + 1 + step) for step in range(COUNTED)), revision


@with_value_files
@pytest.mark.parametrize("snapshots", [2, 1])
def test_its_value_files_are_read_through_either_snapshot(archive, snapshots):
    _, newer = sorted((archive.place / "master-1").glob("snapshot-*"))
    if snapshots == 1:
        newer.write_bytes(b"damaged")

    archive.master("master-1", "--executor-ttl", "10m")
    archive.same("kv", "kv", "list")
    assert_has_old_values(archive)


@with_value_files
def test_its_saved_snapshot_has_the_old_values(archive):
    place = ("--node", "1", "--members", MEMBERS, "--data-dir", archive.place / "restored")
    archive.run("snapshot", "restore", archive.place / "saved.snapshot", *place)

    archive.master("restored")
    assert_has_old_values(archive)
