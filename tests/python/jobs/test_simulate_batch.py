"""`quorate simulate` names the batch jobs that come to harm, and judges whether they finish in time."""

import pathlib

import pytest
from fleet import has, started
from members import run
from programs import PROGRAM
from test_simulate import WEB, file, simulate

JOB = {"id": "nightly", "command": "work", "tasks": 3}
STEPS = {
    "id": "nightly",
    "steps": [{"name": "export", "command": "work"}, {"name": "sum", "command": "work", "after": ["export"]}],
}
CRASH = {"at": "50s", "lose": "a", "for": "5s"}


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def inputs(jobs, *events, time="60s", **story):
    fleet = {"machines": [{"name": "a", "slots": 5}], "times": {"run": time} if time else {}}
    files = {"jobs": jobs, "fleet": fleet, "story": {"events": events, **story}}
    jobs, fleet, story = (file(f"{name}.json", content) for name, content in files.items())
    return jobs, "--fleet", fleet, "--story", story


def batch(report):
    return {it["job"]: it for it in report["batch_jobs"]}


def results(report):
    return [it["result"] for it in report["batch_jobs"]]


def misses(report):
    return [it["miss"] for it in report["expectations"]]


def test_a_job_that_loses_its_work_and_misses_its_limit_is_named_in_each_report():
    story = inputs({**JOB, "time_limit": "80s"}, CRASH)
    job = batch(simulate(*story, "--html=page.html"))["nightly"]

    assert (job["result"], job["lost_attempts"], job["lost_work_ms"]) == ("timed_out", 3, 150_000)
    assert 79_900 <= job["ended_at_ms"] <= 80_100
    for text in run(PROGRAM, "simulate", *story).stdout, pathlib.Path("page.html").read_text():
        has(text.partition("BATCH JOB")[2], "nightly", "150.0s", "it has reached its time limit of 80s")


def test_a_distant_limit_is_predicted_and_not_waited_for():
    report = simulate(*inputs({**JOB, "time_limit": "1h"}, CRASH, time="3590s"))

    assert results(report) == ["unfinished"] and report["length_ms"] < 90_000
    has(batch(report)["nightly"]["reason"], "it will exceed a time limit at 360")


@pytest.mark.parametrize(("key", "result"), [("time_limit", "timed_out"), ("task_time_limit", "failed")])
def test_the_warm_up_does_not_count_toward_a_limit(key, result):
    # The first deployment of this service makes the warm-up last for 20 s.
    slow = {**WEB, "update": {"healthy_for": "20s"}}

    simulate(*inputs([slow, {**JOB, key: "61s"}], expect=["nightly finishes", "web keeps 2"]))
    assert results(simulate(*inputs([slow, {**JOB, key: "59s"}]))) == [result]


def test_a_job_that_fails_during_the_warm_up_is_named():
    report = simulate(*inputs({**JOB, "time_limit": "1s"}, expect="nightly finishes"), code=1)

    has(misses(report)[0], "nightly fails", "during the warm-up")


def test_a_job_finishes_in_time_or_the_verdict_says_how_late():
    expect = ["nightly finishes", "* finishes within 2m", "nightly Finishes within 61 s"]
    simulate(*inputs(JOB, expect=expect))

    report = simulate(*inputs(JOB, CRASH, expect=expect), code=1)
    assert misses(report)[:2] == [None, None]
    has(misses(report)[2], "nightly takes 11")


def test_the_story_waits_for_an_expected_job_behind_a_long_one():
    jobs = [{**JOB, "id": "first", "tasks": 5}, JOB]
    report = simulate(*inputs(jobs, time="20m", expect="nightly finishes"))

    assert 2_400_000 < batch(report)["nightly"]["ended_at_ms"] < 2_410_000


def test_a_job_that_does_not_finish_says_why():
    stuck = simulate(*inputs(JOB, {"lose": "a"}, expect="nightly finishes"), code=1)
    has(misses(stuck)[0], "nightly has not finished", "3 of 3 tasks cannot start")

    short = simulate(*inputs(JOB, expect="nightly finishes within 5m", duration="10s"), code=1)
    assert misses(short) == ["nightly has not finished after 10.0s: it is still running"]
    has(batch(simulate(*inputs(JOB, time=None)))["nightly"]["reason"], "no stated time")


def test_finished_work_is_lost_only_if_its_task_has_started_elsewhere():
    story = inputs(JOB, {"at": "58s", "cut": "a", "for": "20s"}, expect="* finishes")
    job = batch(simulate(*story))["nightly"]
    assert (job["result"], job["lost_attempts"], job["lost_work_ms"]) == ("finished", 0, 0)

    file("fleet.json", {"machines": [{"name": name, "slots": 5} for name in "ab"], "times": {"run": "60s"}})
    job = batch(simulate(*story))["nightly"]
    assert (job["result"], job["lost_attempts"], job["lost_work_ms"]) == ("finished", 2, 120_000)


def test_steps_are_named_and_judged():
    expect = ["nightly.export finishes within 70s", "nightly finishes within 130s"]
    report = simulate(*inputs(STEPS, {**CRASH, "at": "90s"}, expect=expect), code=1)

    assert [miss is None for miss in misses(report)] == [True, False]
    assert [(it["job"], it["parent"], it["lost_attempts"]) for it in report["batch_jobs"]] == [
        ("nightly", None, 0),
        ("nightly.export", "nightly", 0),
        ("nightly.sum", "nightly", 1),
    ]
    failing = {"apply_failing": file("new.json", JOB)}
    has(misses(simulate(*inputs(WEB, failing, expect="nightly finishes"), code=1))[0], "nightly fails at")


def test_a_run_is_timed_from_its_creation_and_must_exist():
    daily = {**JOB, "schedule": "@daily"}
    story = inputs(daily, {"at": "1m", "run": "nightly"}, expect="nightly finishes within 63s")
    (job,) = simulate(*story)["batch_jobs"]

    assert (job["parent"], job["created_at_ms"], job["result"]) == ("nightly", 60_000, "finished")
    has(misses(simulate(*inputs(daily, expect="nightly finishes"), code=1))[0], "add a `run` event")


def test_each_scheduled_run_is_judged_except_one_that_the_story_cuts_short():
    def played(overlap, time, code):
        job = {**JOB, "tasks": 1, "schedule": {"cron": "* * * * *", "overlap": overlap}}
        return simulate(*inputs(job, time=time, duration="160s", expect="nightly finishes"), code=code)

    assert results(played("skip", "40s", 0)) == ["finished", "finished", "unfinished"]
    assert results(played("skip", "70s", 1)) == ["finished", "skipped", "unfinished"]
    assert results(played("replace", "70s", 1)) == ["canceled", "canceled", "unfinished"]


def test_a_dependency_is_judged_only_when_it_runs_again():
    jobs = [JOB, {**WEB, "after": ["nightly"]}]
    done = run(PROGRAM, "simulate", *inputs(jobs, expect="nightly finishes"), check=False)

    assert done.returncode == 2
    has(done.stderr, "nightly ends before the scenario starts")
    assert results(simulate(*inputs(jobs, {"run": "nightly"}, expect="nightly finishes within 63s"))) == ["finished"]


def test_a_search_finds_a_late_failure_and_replays_it():
    # Only a crash in the second half of the job makes it late.
    cluster = inputs(JOB)[:3]
    search = ("--seeds=10", "--budget=lose 1 machine for 1s", "--expect=nightly finishes within 95s")
    found = simulate(*cluster, *search, "--save=miss.toml", code=1)

    assert 0 < found["search"]["misses"][0] < 10
    assert simulate(*cluster, "--story=miss.toml", code=1)["batch_jobs"] == found["batch_jobs"]


@pytest.mark.parametrize(
    ("expectation", "time", "error"),
    [
        ("web finishes", "1m", "`web finishes` is about no batch job; the batch jobs are nightly"),
        ("nightly finishes", None, 'add `times.jobs."nightly".run = "10m"` to the fleet file'),
        ("* finishes", None, "how long a task of nightly runs"),
        ("nightly finishes within", "1m", "lacks a duration"),
        ("nightly finishes within 10", "1m", "`10` is not a duration"),
        ("nightly finishes within 0s", "1m", "`0s` is too short"),
        ("nightly finishes within 8d", "1m", "`8d` is too long"),
        ("nightly finishes soon", "1m", "`report finishes within 10m`"),
    ],
)
def test_a_bad_expectation_is_refused_in_a_flag_and_in_a_story(expectation, time, error):
    for flags, story, place in ([f"--expect={expectation}"], {}, "--expect"), ([], {"expect": expectation}, "line 1"):
        done = run(PROGRAM, "simulate", *inputs([WEB, JOB], time=time, **story), *flags, check=False)

        assert (done.returncode, done.stdout) == (2, "")
        has(done.stderr, place, error)


def test_a_real_job_keeps_its_deadline_and_an_old_failure_is_left_out():
    with started() as fleet:
        fleet.agent("only")
        fleet.apply(id="old", command="false", retry={"max_failures": 1}, code=1)
        fleet.apply("", id="nightly", command="sleep 1000", time_limit="5m")
        fleet.until("job show nightly", "online")

        for time, result, code in ("1m", "finished", 0), ("5m", "timed_out", 1):
            times = file("times.json", {"times": {"run": time}})
            flags = ("--cluster", "--endpoints", fleet.endpoints, "--fleet", times, "--expect=* finishes")
            assert results(simulate(*flags, code=code)) == [result]
