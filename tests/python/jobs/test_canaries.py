"""A new version starts on a few tasks, and reaches the others only when it is promoted."""

import json
import os
import signal
import tomllib

import pytest
from fleet import has, started
from test_keys import here, lines, note
from test_simulate import THREE, WEB, course, file, play


@pytest.fixture
def fleet():
    with started() as fleet:
        fleet.agent("one", "--cgroup", "off")
        deploy(fleet, "old")
        yield fleet


def deploy(fleet, word, flags="--watch", code=0, then="exec sleep 600", **update):
    command = f"echo $$ >{here('pid')}-$QUORATE_TASK; {note(word)}; {then}"
    update = {"healthy_for": "300ms", "canaries": 1} | update
    job = {"id": "web", "type": "service", "tasks": 3, "command": command, "retry": {"backoff": "10ms"}}
    return fleet.apply(flags, code, **job, update=update)


def versions(fleet):
    return sorted(task["version"] for task in fleet.json("job show web")["task_list"])


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_canaries_wait_for_their_promotion_beyond_the_deadline(fleet, order):
    has(fleet("job promote web", code=1), "has no canaries")
    deploy(fleet, "new", canaries=2, deadline="4s", order=order)
    has(fleet.until("job show web", "wait for `quorate job promote web`"), "canaries of version 2: task 0, 1")

    # This job ends after the update's deadline.
    fleet.apply(id="clock", command="sleep 4.5")
    assert versions(fleet) == [1, 2, 2] and lines("log", 5).count("new") == 2

    fleet("job promote web --watch")
    assert versions(fleet) == [2, 2, 2]


def test_a_plan_says_what_a_change_of_the_canaries_does_to_a_waiting_update(fleet):
    deploy(fleet, "new")
    job = tomllib.loads(fleet("job export web"))
    del job["update"]["canaries"]

    for canaries, wanted in [({"canaries": 2}, "would continue on 2 of 3 tasks"), ({}, "would be promoted")]:
        plan = fleet("job plan -", json.dumps(job | {"update": job["update"] | canaries}))
        assert wanted in plan and "no task replaced" not in plan, plan


def test_canaries_are_promoted_after_their_healthy_time(fleet):
    deploy(fleet, "$(date +%s%3N)", promote_after="2s")
    first, second, _ = map(int, lines("log", 6)[3:])
    assert second - first >= 2300


def test_another_task_restarts_in_the_old_version_and_a_failed_canary_touches_no_other(fleet):
    deploy(fleet, "new")
    os.kill(int(here("pid-2").read_text()), signal.SIGKILL)
    assert lines("log", 5)[3:] == ["new", "old"]
    others = [here(f"pid-{task}").read_text() for task in (1, 2)]

    os.kill(int(here("pid-0").read_text()), signal.SIGKILL)
    fleet.until("job events web", "back at version 1")
    assert lines("log", 6)[5:] == ["old"] and others == [here(f"pid-{task}").read_text() for task in (1, 2)]


def test_unhealthy_canaries_cannot_be_promoted_and_a_rollback_waits_for_nobody(fleet):
    deploy(fleet, "new", flags="", healthy_for="1h")
    has(fleet("job promote web", code=1), "have not all been healthy")

    fleet("job rollback web --watch")
    assert versions(fleet) == [1, 1, 1]


def test_a_plan_names_the_canaries(fleet):
    changed = fleet("job export web").replace("old", "new")
    has(fleet("job plan -", changed), "it would start on 1 of 3 tasks as canaries", "job promote")


@pytest.mark.parametrize("promotion", [{}, {"promote_after": "1m"}])
def test_a_simulation_plays_the_canaries(tmp_path, monkeypatch, promotion):
    monkeypatch.chdir(tmp_path)
    job = WEB | {"update": {"canaries": 1, **promotion}}
    new = file("new.json", job | {"command": "other"})

    good = play(job, {"apply": new}, fleet=THREE)
    assert good["not_rolled_out"] == [] and min(course(good)) == 1
    has(str(good), "the canaries of version 2 are healthy", "version 2 is promoted")

    bad = play(job, {"apply_failing": new}, fleet=THREE)
    assert bad["not_rolled_out"] == ["web"] and "promoted" not in str(bad["events"])
