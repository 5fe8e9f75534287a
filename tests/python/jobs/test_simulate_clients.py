"""`quorate simulate` counts the tasks that a client can reach, and reports dead tasks in service discovery."""

import pytest
from fleet import has, started
from members import run
from programs import PROGRAM
from test_simulate import THREE, WEB, course, file, play, service, simulate

LISTED = {**WEB, "ports": ["http"], "health": {"http": "/"}}
PATIENT = {"disconnect": {"replace_after": "20s"}}


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def first_loss_ms(report):
    return next(it["at_ms"] for it in service(report)["points"] if it["healthy"] < it["wanted"])


def test_a_task_that_runs_on_serves_only_while_discovery_lists_it():
    report = play({**LISTED, **PATIENT}, {"cut": "m-1"})

    assert (course(report), service(report)["dead_listed_ms"]) == ([2, 1, 2], 0)
    assert 26_000 < first_loss_ms(report) < 28_000
    assert course(play({**WEB, **PATIENT}, {"cut": "m-1"})) == [2, 2, 2]


def test_only_an_isolation_cuts_the_clients_off():
    for event in {"cut": "m-1", "for": "3s"}, {"masters_away": "2s"}:
        report = play(LISTED, event)
        assert (course(report), service(report)["dead_entries"]) == ([2, 2, 2], [])

    report = play(LISTED, {"at": "1s", "isolate": "m-1", "for": "3s"})
    assert (course(report), service(report)["whole_after_ms"]) == ([2, 1, 2], 3_000)
    assert service(report)["dead_entries"] == [{"from_ms": 1_000, "until_ms": 4_000, "tasks": 1}]
    assert course(play({**WEB, **PATIENT}, {"isolate": "m-1"})) == [2, 1, 2]

    nodes = {"machines": [{"name": "m", "count": 3, "query_node": "8GiB"}], "collections": {"photos": {"segments": 9}}}
    for event, fewest in ("cut", 9), ("isolate", 6):
        assert course(play(None, {event: "m-1", "for": "1s"}, fleet=nodes), "@segments") == [9, fewest, 9]


def test_a_search_draws_isolations_and_saves_them():
    cluster = (file("web.json", LISTED), "--fleet", file("own.json", THREE))
    search = ("--seeds=5", "--expect=web keeps 2", "--save=miss.toml")

    simulate(*cluster, *search, "--budget=cut 2 machines for 1s")
    simulate(*cluster, *search, "--budget=isolate 2 machines for 1s", code=1)
    has(simulate(*cluster, "--story=miss.toml", code=1)["events"][0]["text"], "is isolated")


@pytest.mark.parametrize(
    ("job", "event", "least_ms", "most_ms"),
    [
        (LISTED, {"lose": "m-1"}, 6_000, 7_500),
        ({**LISTED, **PATIENT}, {"lose": "m-1"}, 26_000, 27_500),
        # The leases end after 5 s, and nobody can remove the entries.
        (LISTED, {"masters_away": "30s"}, 25_000, 33_000),
        ({**LISTED, **PATIENT}, {"masters_away": "30s"}, 0, 0),
        (WEB, {"lose": "m-1"}, 0, 0),
    ],
)
def test_discovery_lists_a_dead_task_until_the_masters_give_it_up(job, event, least_ms, most_ms):
    assert least_ms <= service(play(job, event))["dead_listed_ms"] <= most_ms


def test_an_update_lists_tasks_too_early_without_a_health_check():
    for job, expected_ms in (LISTED, 0), ({**WEB, "ports": ["http"]}, 4_000):
        report = play(job, {"apply": file("new.json", {**job, "command": "other"})})
        assert service(report)["dead_listed_ms"] == pytest.approx(expected_ms, rel=0.02)


def test_a_task_with_ports_stops_serving_when_its_stop_delay_begins():
    listed, unlisted = (play({**job, "stop_delay": "10s"}, {"drain": "m-1"}) for job in (LISTED, WEB))

    assert first_loss_ms(listed) < 1_000 and service(listed)["dead_listed_ms"] == 0
    assert first_loss_ms(unlisted) >= 10_000

    surging = {**LISTED, "stop_delay": "10s", "update": {"order": "start-first"}}
    assert course(play(surging, {"drain": "m-1"})) == [2, 2, 2]


def test_the_story_outlasts_the_deadline_of_a_drain():
    alone = {"machines": [{"name": "m", "slots": 2}]}
    report = play({**LISTED, "stop_delay": "10s"}, {"drain": "m", "deadline": "30s"}, fleet=alone)

    # Here, only the executor's report removes the tasks from discovery.
    assert course(report) == [2, 0, 0] and 30_000 <= first_loss_ms(report) < 31_000

    report = play({"id": "nightly", "command": "work"}, {"drain": "m", "deadline": "30s"}, fleet=alone)
    assert report["batch_jobs"][0]["lost_attempts"] == 1


def test_the_text_has_the_dead_entries_up_to_the_end_of_the_story():
    cluster = (file("web.json", LISTED), "--fleet", file("own.json", THREE))
    lines = run(PROGRAM, "simulate", *cluster, "--lose=m", "--duration=3s").stderr.splitlines()

    header = lines.index("DEAD IN DISCOVERY  MOST TASKS  FIRST AT  TOTAL TIME")
    assert lines[header + 1].split() == ["web", "2", "0.0s", "3.0s"]


def test_a_copy_of_a_real_cluster_knows_what_discovery_lists():
    with started() as fleet:
        fleet.agent("only")
        fleet.apply(**{**WEB, "ports": ["http"], "update": {"healthy_for": "10ms"}})

        report = fleet.json("simulate --cluster --isolate only --duration 2s")
        assert course(report) == [2, 0, 0]
        assert service(report)["dead_entries"] == [{"from_ms": 0, "until_ms": 2_000, "tasks": 2}]
