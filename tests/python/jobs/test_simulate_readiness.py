"""An unready task does not serve in a simulation, and its checks decide what else happens to it."""

import pathlib

import pytest
from fleet import has, started
from members import run
from programs import PROGRAM
from test_simulate import THREE, WEB, course, file, play, service
from test_simulate_clients import first_loss_ms

CHECK = {"http": "/", "interval": "1s", "failures": 2}
UNCHECKED = {**WEB, "ports": ["http"]}
LIVE = {**UNCHECKED, "health": {**CHECK, "start_within": "10s"}}
READY = {**LIVE, "readiness": CHECK}
SLOW = {**THREE, "times": {"start": "5s", "ready": "30s"}}


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_a_dependency_that_is_down_restarts_only_tasks_without_a_readiness_check():
    outage = {"at": "1s", "unready": "web", "for": "4s"}
    reports = [play(job, outage, fleet={**THREE, "times": {"start": "8s"}}) for job in (READY, LIVE, UNCHECKED)]
    ready, live, unchecked = map(service, reports)

    assert [(course(it), first_loss_ms(it)) for it in reports] == [([2, 0, 2], 1_000)] * 3
    assert 4_000 <= ready["whole_after_ms"] <= 5_100 and 1_000 <= ready["dead_listed_ms"] <= 2_100
    assert live["whole_after_ms"] > 10_000
    assert (unchecked["whole_after_ms"], unchecked["dead_listed_ms"]) == (4_000, 4_000)
    assert [it["text"] for it in reports[0]["events"]] == [
        "the tasks of web cannot serve",
        "the tasks of web can serve again",
    ]


def test_a_task_that_stays_unready_keeps_running_and_says_why():
    report = play({**READY, "readiness": {**CHECK, "interval": "10s"}}, {"unready": "web"})

    assert (course(report), len(report["placed"]), report["at_rest"]) == ([2, 0, 0], 2, True)
    assert report["waiting"] == [
        {"job": "web", "tasks": [0, 1], "reason": "it is not ready: the scenario makes it unready"}
    ]


def test_an_update_waits_until_each_task_is_ready():
    def updated(job):
        return play(job, {"apply": file("new.json", {**job, "command": "other"})}, fleet=SLOW)

    report = updated(READY)
    assert (course(report), report["not_rolled_out"], service(report)["dead_listed_ms"]) == ([2, 1, 2], [], 0)
    assert service(report)["whole_after_ms"] >= 35_000
    has(" ".join(report["assumed"]), "starts in 5s, is ready 30s later in a service, and stops")

    assert course(updated(UNCHECKED)) == [2, 0, 2]
    assert updated(LIVE)["not_rolled_out"] == ["web"]


def test_only_a_service_can_be_unready():
    jobs = file("jobs.json", [WEB, {"id": "nightly", "command": "work"}])
    story = file("story.json", {"events": [{"unready": "nightly"}]})
    done = run(PROGRAM, "simulate", jobs, "--fleet", file("own.json", THREE), "--story", story, check=False)

    assert done.returncode == 2
    has(done.stderr, "line 1: unready is `nightly`: it must be a service; the services are web")


def test_an_unready_task_of_a_real_cluster_stays_so_until_it_is_restarted():
    with started() as fleet:
        fleet.agent("only")
        check = {
            "command": f"test ! -e {pathlib.Path('down').absolute()}",
            "interval": "100ms",
            "timeout": "5s",
            "failures": 1,
        }
        fleet.apply(**{**WEB, "tasks": 1, "update": {"healthy_for": "10ms"}}, readiness=check)
        assert course(fleet.json("simulate --cluster")) == [1, 1, 1]

        file("down", "")
        fleet.until("job show web", "not ready")
        file("story.json", {"events": [{"at": "5s", "lose": "only", "for": "1s"}]})
        report = fleet.json("simulate --cluster --story story.json")

        assert course(report) == [0, 0, 1]
        has(" ".join(report["assumed"]), "web has 1 unready task")
