"""A failed batch job resumes where it stopped, and a run knows its time."""

import datetime
import json

import pytest
from fleet import has, started
from test_keys import ONCE, here, lines, note


@pytest.fixture
def fleet():
    with started() as fleet:
        fleet.agent("one", "--cgroup", "off")
        yield fleet


def fixed():
    return f"[ -e {here('fixed')} ]"


def test_a_retry_runs_the_failed_tasks_and_what_depends_on_them(fleet):
    ran = note("$QUORATE_JOB/$QUORATE_TASK")
    others_are_done = (
        'until [ $(quorate -o json job show etl.load | grep -c \'"state": "finished\') = 2 ]; do sleep 0.05; done'
    )
    others_are_done = others_are_done.replace("quorate", " ".join(map(str, fleet.words)))
    steps = [
        {"name": "extract", "command": ran},
        {
            "name": "load",
            "after": "extract",
            "tasks": 3,
            "command": f"{ran}; [ $QUORATE_TASK != 1 ] || {{ {others_are_done}; {fixed()}; }}",
        },
        {"name": "index", "after": "load", "command": ran},
    ]
    jobs = [{"id": "etl", "steps": steps, "retry": ONCE}, {"id": "mail", "after": "etl", "command": ran}]
    fleet("job apply - --watch", json.dumps(jobs), code=1)
    fleet.until("job show mail", "failed")
    assert sorted(lines("log", 4)) == ["etl.extract/0", "etl.load/0", "etl.load/1", "etl.load/2"]

    has(fleet("job retry mail", code=1), "it comes after etl", "retry that first")
    has(fleet("job retry etl.load", code=1), "it is a step of job etl")
    fleet("job retry etl --watch", code=1)
    assert lines("log", 5)[4:] == ["etl.load/1"]

    here("fixed").touch()
    fleet.until("job show mail", "failed")
    has(fleet("job retry etl --watch"), "job etl is retried", "job mail is retried")
    assert lines("log", 8)[5:] == ["etl.load/1", "etl.index/0", "mail/0"]
    has(fleet("job retry etl", code=1), "it has finished")


def test_a_submitted_job_and_a_canceled_one_are_retried(fleet):
    fleet(f"job submit --id a --max-failures 1 --watch -- test -e {here('fixed')}", code=1)
    fleet.apply("", id="b", command=f"{fixed()} || exec sleep 600")
    fleet("job cancel b --watch")

    here("fixed").touch()
    for job in "ab":
        has(fleet(f"job retry {job} --watch"), "finished")


def test_a_run_has_its_time_its_parameters_and_its_size_also_when_it_is_retried(fleet):
    command = f"{note('$QUORATE_RUN_TIME $QUORATE_TASKS $MODE')}; {fixed()}"
    steps = [{"name": "one", "command": command}]
    fleet.apply(id="a", schedule="0 0 29 2 *", steps=steps, environment={"MODE": "quick"}, retry=ONCE)

    name = fleet.json("job run a --time 2026-01-31T03:30:00+01:00 --set MODE=full")["id"]
    fleet.until(f"job show {name}", "failed")
    here("fixed").touch()
    fleet(f"job retry {name} --watch")
    assert lines("log", 2) == ["2026-01-31T02:30:00Z 1 full"] * 2

    has(fleet("job run a --time yesterday", code=2), "`yesterday` is not a date or a time", "2026-01-31")
    has(fleet("job retry a", code=1), "retry one of its runs")


def test_a_scheduled_run_has_the_time_at_which_it_was_due(fleet):
    fleet.apply(id="a", tasks=2, schedule="* * * * * *", command=note("$QUORATE_JOB $QUORATE_RUN_TIME $QUORATE_TASKS"))

    name, time, tasks = lines("log", 1)[0].split()
    assert (name, tasks) == (datetime.datetime.fromisoformat(time).strftime("a.%Y%m%d-%H%M%S"), "2")
