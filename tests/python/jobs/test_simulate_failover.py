"""Simulated executors keep results, tasks and volumes as real ones do, and the report explains the outcome."""

import json

import pytest
from fleet import has, started
from members import run
from packing import unpack
from programs import PROGRAM
from test_simulate import THREE, WEB, course, file, play, service, simulate
from test_simulate_batch import JOB, batch, inputs
from test_simulate_clients import LISTED, PATIENT

DB = {**WEB, "id": "db", "tasks": 1, "volumes": ["data"]}
CRASH = {"at": "1s", "crash_executor": "m-1", "for": "10s"}


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def told(report):
    return "\n".join(it["text"] for it in report["events"])


def machines(report):
    return [it["machine"] for it in report["placed"]]


def nightly(options, *events):
    return batch(simulate(*inputs({**JOB, **options}, *events, duration="3m")))["nightly"]


def fate(job):
    return job["result"], job["lost_attempts"]


@pytest.mark.parametrize("event", [CRASH, {"restart_executor": "m-1"}])
def test_only_a_task_with_disconnect_survives_its_executor(event):
    report = play({**LISTED, **PATIENT}, event)

    assert (course(report), service(report)["dead_listed_ms"]) == ([2, 2, 2], 0)
    assert machines(report) == ["m-1", "m-2"] and report["at_rest"]
    has(told(report), "the executor of m-1 is")
    assert course(play(LISTED, event)) == [2, 1, 2]


def test_no_task_survives_its_machine():
    assert course(play({**WEB, **PATIENT}, CRASH, {"at": "2s", "lose": "m-1", "for": "1s"})) == [2, 1, 2]


def test_a_survivor_that_was_replaced_is_stopped_when_its_executor_is_back():
    assert len(machines(play({**WEB, **PATIENT}, {"crash_executor": "m-1"}))) == 3
    assert "m-1" not in machines(play({**WEB, **PATIENT}, {**CRASH, "for": "2m"}))


def test_a_restart_waits_for_the_replacements_of_a_start_first_service():
    surging = {**LISTED, "update": {"order": "start-first"}}
    report = play(surging, {"restart_executor": "m-1"}, fleet={**THREE, "times": {"start": "30s"}})

    assert course(report) == [2, 2, 2] and "m-1" not in machines(report)


@pytest.mark.parametrize("fault", ["lose", "crash_executor"])
def test_a_recorded_result_outlives_the_executor_and_its_machine(fault):
    events = {"at": "58s", "cut": "a", "for": "20s"}, {"at": "61s", fault: "a", "for": "5s"}

    assert fate(nightly({}, *events)) == ("finished", 0)


@pytest.mark.parametrize("event", [{"cut": "a"}, {"crash_executor": "a"}])
@pytest.mark.parametrize("lasts", ["10s", "50s"])
def test_a_batch_job_with_disconnect_works_through_a_fault(event, lasts):
    fault = {"at": "30s", **event, "for": lasts}

    assert fate(nightly({"disconnect": {"replace_after": "5m"}}, fault)) == ("finished", 0)
    assert fate(nightly({}, fault)) == ("finished", 3)


def test_an_interrupted_job_fails_if_it_must_not_run_again():
    job = nightly({"on_interruption": "fail"}, {"at": "30s", "lose": "a", "for": "20s"})

    assert fate(job) == ("failed", 3)
    has(job["reason"], "on_interruption forbids a rerun: its outcome is unknown")
    assert fate(nightly({"on_interruption": "fail"}, {"at": "30s", "cut": "a", "for": "2s"})) == ("finished", 0)


def test_a_task_waits_for_the_machine_with_its_volume():
    back = play(DB, {"lose": "m-1", "for": "2m"})
    assert machines(back) == ["m-1"] and 120_000 < service(back, "db")["whole_after_ms"] < 125_000
    has(told(back), "a task waits: its volume data is on executor m-1, which is not registered")
    has(" ".join(back["assumed"]), "A lost machine keeps its disk")

    gone = play(DB, {"lose": "m-1"})
    assert course(gone, "db") == [1, 0, 0] and gone["at_rest"]
    has(gone["waiting"][0]["reason"], "its volume data is on executor m-1")


def test_a_task_abandons_its_volume_when_the_job_says_so():
    # The masters' sentence has the machine's name, which must not be taken for the id of an executor.
    fleet = {"machines": [{"name": "2", "slots": 1}, {"name": "1", "slots": 1}]}
    report = play({**DB, "abandon_volumes_after": "1m"}, {"lose": "2"}, fleet=fleet)

    assert machines(report) == ["1"] and 66_000 < service(report, "db")["whole_after_ms"] < 72_000
    has(told(report), "its volume data is on executor 2,", "task 0 has abandoned its volumes on executor 2")


def test_a_volume_holds_up_a_drain():
    report = play(DB, {"drain": "m-1", "deadline": "30s"})

    assert course(report, "db") == [1, 0, 0] and service(report, "db")["points"][1]["at_ms"] >= 30_000
    has(report["waiting"][0]["reason"], "its volume data is on executor m-1, which does not fit")


def test_a_holdover_serves_only_while_clients_find_it():
    # The cut ends after the replacement has been placed, and long before it serves.
    slow = {**THREE, "times": {"start": "50s"}}
    cut = {"cut": "m-1", "for": "40s"}
    listed, unlisted = (
        play({**job, **PATIENT}, cut, fleet=slow)
        for job in (LISTED, {**LISTED, "ports": [], "health": {"command": "true"}})
    )

    assert course(listed) == [2, 1, 2] and service(listed)["whole_after_ms"] >= 50_000
    assert course(unlisted) == [2, 2, 2]
    assert machines(listed) == machines(unlisted) == ["m-3", "m-2"]


def test_a_holdover_gets_its_task_back_if_it_was_not_replaced():
    alone = {"machines": [{"name": "m", "slots": 2}]}
    report = play({**LISTED, **PATIENT}, {"cut": "m", "for": "40s"}, fleet=alone)

    # A new attempt would need 2 s to start.
    assert course(report) == [2, 0, 2] and service(report)["points"][-1]["at_ms"] < 41_500
    assert play({**LISTED, **PATIENT}, {"lose": "m"}, fleet=alone)["at_rest"]


@pytest.mark.parametrize(
    ("event", "error"),
    [
        ({"crash_executor": "q"}, "crash_executor: `q` has no executor: the machines that have one are m, s"),
        ({"restart_executor": "s"}, "s is off: add it first"),
        ({"restart_executor": "m", "for": "1s"}, "for: only lose, cut"),
    ],
)
def test_an_event_without_an_effect_is_refused(event, error):
    fleet = [{"name": "m", "slots": 1}, {"name": "s", "slots": 1, "spare": True}, {"name": "q", "query_node": "1GiB"}]
    files = ("--fleet", file("own.json", {"machines": fleet}), "--story", file("story.json", {"events": [event]}))
    done = run(PROGRAM, "simulate", *files, check=False)

    assert done.returncode == 2
    has(done.stderr, error)


def test_the_executors_of_a_real_cluster_keep_their_identities_and_volumes():
    quick = {"update": {"healthy_for": "10ms"}}
    with started() as fleet:
        fleet.agent("old")
        fleet.apply(**{**DB, **quick})
        fleet.apply(**{**WEB, **PATIENT, **quick})
        fleet.agent("new")
        fleet("snapshot save backup")

        for origin in ("--cluster", "--endpoints", fleet.endpoints), ("--backup=backup",):
            story = file("story.json", {"events": [{"crash_executor": "old", "for": "15s"}]})
            report = simulate(*origin, "--story", story)

            assert (course(report, "db"), course(report), machines(report)) == ([1, 0, 1], [2, 2, 2], ["old"] * 3)
            has(told(report), "its volume data is on executor old")


@pytest.mark.parametrize(("archive", "level"), [("level-9", 9), ("level-10-0.4.0", 10)])
def test_an_older_cluster_is_upgraded_and_the_report_says_so(archive, level, tmp_path):
    unpack(archive, tmp_path)
    report = simulate("--backup=saved.snapshot", file("db.json", DB), "--expect=db keeps 1")

    has(" ".join(report["assumed"]), f"is at feature level {level}, but is simulated as if it were upgraded")


def test_an_executor_from_level_1_gets_a_data_directory(tmp_path):
    unpack("level-1", tmp_path)
    story = file("story.json", {"events": [{"restart_executor": "worker-1"}]})

    assert course(simulate("--backup=saved.snapshot", "--story", story)) == [1, 0, 1]


def test_an_old_executor_of_a_new_cluster_gets_no_volumes():
    with started() as fleet:
        fleet.agent("new")
        (executor,) = json.loads(fleet.masters[0].request("/v1/fleet/list", "{}")[1])["executors"]
        old = {"name": "old", "address": "127.0.0.1:9", "slots": 8, "incarnation": 1, "directory": 1}
        old["labels"] = executor["executor"]["labels"]
        assert fleet.masters[0].request("/v1/fleet/register", json.dumps(old))[0] == 200
        fleet("snapshot save backup")

        jobs = file("jobs.json", [WEB, {**DB, "abandon_volumes_after": "1s"}])
        report = simulate("--backup=backup", jobs, "--lose=new")
        assert (course(report, "db"), machines(report)) == ([1, 0, 0], ["old", "old"])


@pytest.mark.parametrize("level", [9, 10])
def test_a_cluster_that_is_held_at_an_older_level_has_no_identities(level):
    with started() as fleet:
        fleet(f"level hold {level}")
        fleet.agent("only")
        fleet.apply(**{**WEB, **(PATIENT if level == 10 else {}), "update": {"healthy_for": "10ms"}})

        file("story.json", {"events": [{"crash_executor": "only", "for": "1s"}]})
        assert course(fleet.json("simulate --cluster --story story.json")) == [2, 0, 2]
