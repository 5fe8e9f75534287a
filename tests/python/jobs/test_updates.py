"""A key of a job file takes effect in an update as it does in a first version."""

import itertools
import json
import re

import pytest
from fleet import has, started
from members import run, wait_until
from test_file_reference import CHECK, context, job_with, rows
from test_keys import SERVICE, here, lines, note

SLEEP = "exec sleep 600"
NEVER = "0 0 29 2 *"
# A job cannot change these. `test_an_ended_job_or_another_type_is_rejected` shows the errors.
FIXED = {"id", "type"}
# Keys that change no task, so that the masters alone must follow them. An update tests those of `update` by itself.
IN_PLACE = r"tasks|retry.*|keep|after|priority|placement.drain_order|secrets\[].restart|update(?!.order).*"
# What differs between two attempts of one task.
VOLATILE = re.compile(r"/[^\s]*/(?:first|updated)/\S*|(?<=QUORATE_EPOCH=)\d+|\b[23]\d{4}\b")


@pytest.fixture
def fleet():
    with started() as fleet:
        fleet.agent("one", "--cgroup", "off")
        yield fleet


def updatable(job, key):
    """The job as a service whose tasks describe what they see, or else as a scheduled job."""
    report = f"{here('seen')}/$QUORATE_JOB.$QUORATE_TASK"
    describe = "env | sort; find . -type f -exec cksum {} +"
    probe = {"command": f"({describe}) >{report}.new; mv {report}.new {report}; {SLEEP}"}
    service = job | {"type": "service"} | (probe if job.get("command") == "true" and key != "command" else {})

    is_service = (
        "config" not in key and run(*CHECK, stdin=json.dumps(service | {"id": "a"}), check=False).returncode == 0
    )
    return service if is_service else {"schedule": NEVER} | job


def seen():
    reports = (path for path in here("seen").iterdir() if path.suffix != ".new")
    return {path.name: VOLATILE.sub("", path.read_text()) for path in reports}


def tasks(jobs):
    """The tasks that describe what they see."""
    probed = (job for job in jobs if "cksum" in str(job.get("command")) and "image" not in job)
    return {f"{job['id']}.{task}" for job in probed for task in range(job.get("tasks", 1))}


def until_running(fleet, jobs):
    try:
        # A surge task may have reported too.
        wait_until("all tasks run", lambda: set(seen()) >= tasks(jobs), 30)
    except AssertionError:
        pytest.fail("".join(fleet(f"job show {task.partition('.')[0]}") for task in tasks(jobs) - set(seen())))


def pairs():
    """For each key, a job without the key and the same job with the manual's example."""
    found = {}
    for number, row in enumerate(row for row in rows() if row.key not in FIXED):
        example = json.loads(json.dumps(job_with(row.key, row.example)).replace("/srv/app", str(here("app"))))
        new = updatable(example, row.key)
        old = context(row.key) | {key: new[key] for key in ("type", "schedule") if key in new and key not in example}
        old |= {"command": new["command"]} if "command" in old and row.key != "command" else {}
        if row.key == "schedule":
            old["schedule"] = NEVER
        if row.key in ("secrets[].path", "secrets[].file"):
            del old["secrets"]
        found[row.key] = [job | {"id": f"job-{number}"} for job in (old, new)]
    return found


def prepare(fleet, name):
    """Gives a cluster everything that the examples refer to."""
    here("secrets/api").mkdir(parents=True, exist_ok=True)
    for path in ("secrets/a", "secrets/api/tls.key", "app.ini"):
        here(path).write_text(path)
    for key in ("a", "secrets/api"):
        fleet(f"kv put {key} hush")

    fleet.start(
        *fleet.words,
        *f"agent --data-dir {name} --slots 1000 --cgroup off --labels disk=ssd,zone=a --secrets-dir secrets".split(),
        *("--resources", "cpu=100,memory=100GiB,name=9"),
    ).says("registered")
    fleet("project set reports")
    fleet("job-type register counter -- true")
    fleet.apply(id="database", command="true")


def test_each_key_gives_an_updated_job_what_it_gives_a_new_one():
    results = {}
    for way in ("first", "updated"):
        with started() as fleet:
            for folder in ("seen", "app"):
                here(folder).mkdir()
            prepare(fleet, way)
            jobs = pairs()
            old, new = zip(*jobs.values(), strict=True)

            if way == "updated":
                fleet("job apply -", json.dumps(old))
                until_running(fleet, old)
                for key, (_, job) in jobs.items():
                    plan = fleet("job plan -", json.dumps(job))
                    if "would roll" in plan:
                        assert not re.fullmatch(IN_PLACE, key), plan
                        here(f"seen/{job['id']}.0").unlink(missing_ok=True)
                    elif job["id"] + ".0" in tasks(old):
                        assert re.fullmatch(IN_PLACE, key), f"{key}: {plan}"

            fleet("job apply - --force", json.dumps(new))
            until_running(fleet, new)

            results[way] = {}
            for key, (_, job) in jobs.items():
                name = job["id"]
                exported = fleet(f"job export {name}").replace(str(here("")), "")
                # A task that an update leaves running has the number of tasks from its start.
                view = re.sub(r"QUORATE_TASKS=.*", "", seen().get(f"{name}.0", "")) if key != "directory" else ""
                results[way][key] = (exported, view.replace(str(here("")), ""))

    assert results["updated"] == results["first"]
    assert sum(bool(view) for _, view in results["first"].values()) > 50


@pytest.mark.parametrize("limit", ["time_limit", "task_time_limit"])
@pytest.mark.parametrize("work", [{"command": SLEEP}, {"steps": [{"name": "one", "command": SLEEP}]}])
def test_the_next_run_follows_an_updated_schedule(fleet, limit, work):
    fleet.apply(id="a", command="true", schedule=NEVER)
    fleet.apply(id="a", schedule=NEVER, retry={"max_failures": 1}, **work, **{limit: "300ms"})
    has(fleet("job run a --watch", code=1), "its time limit")


def test_an_ended_job_or_another_type_is_rejected(fleet):
    fleet.apply(id="a", command=SLEEP, **SERVICE)
    has(fleet.apply(code=1, id="a", command=SLEEP), "delete")

    fleet("job cancel a --watch")
    has(fleet.apply(code=1, id="a", command="true", **SERVICE), "delete")


def test_a_running_service_follows_its_new_retry_policy_and_retention(fleet):
    command = f"{note('$(date +%s%3N)')}; until [ -e {here('fail')} ]; do sleep 0.05; done; exit 1"
    fleet.apply(id="a", command=command, retry={"backoff": "1h", "reset_after": "1ms"}, **SERVICE)
    retry = {"max_failures": 4, "backoff": "100ms", "growth_percent": 1000, "backoff_max": "1200ms"}
    fleet.apply(id="a", command=command, retry=retry, keep="1s", **SERVICE)

    here("fail").touch()
    wait_until("its deletion", lambda: fleet.json("job list")["jobs"] == [])
    waits = [later - earlier for earlier, later in itertools.pairwise(map(int, lines("log", 4)))]
    assert len(waits) == 3 and waits[1] >= 1000 and 1200 <= waits[2] < 10_000


def test_a_waiting_service_follows_its_new_priority(fleet):
    fleet.apply(id="full", slots=8, command=SLEEP, **SERVICE)
    for name, priority in (("a", 1), ("b", 0), ("b", 2)):
        fleet.apply("", id=name, slots=8, command=f"{note(name)}; {SLEEP}", priority=priority, **SERVICE)

    fleet("job cancel full")
    assert lines("log", 1) == ["b"]


def test_a_drain_follows_the_new_order(fleet):
    for name, order in (("a", 0), ("b", 1), ("a", 2)):
        command = f"trap '{note(name)}; exit' TERM; sleep 600 & wait"
        fleet.apply(id=name, command=command, placement={"drain_order": order}, **SERVICE)

    fleet.agent("two")
    fleet("executor drain 1 --wait")
    assert lines("log", 2) == ["b", "a"]


def test_a_running_service_begins_to_follow_its_secret(fleet):
    fleet("kv put word one")
    for restart in (False, True):
        secrets = [{"variable": "WORD", "key": "word", "restart": restart}]
        fleet.apply(id="a", command=f"{note('$WORD')}; {SLEEP}", secrets=secrets, **SERVICE)

    fleet("kv put word two")
    assert lines("log", 2) == ["one", "two"]


@pytest.mark.parametrize("code", [0, 1])
@pytest.mark.parametrize("old", [{"type": "service"}, {"type": "system"}, {"type": "service", "after": "earlier"}])
def test_an_update_waits_for_its_migration(fleet, old, code):
    fleet.apply(id="earlier", command="true")
    fleet.apply(id="web", command=f"{note('old')}; {SLEEP}", **SERVICE | old)

    gate = f"until [ -e {here('go')} ]; do sleep 0.05; done; {note('migrated')}; exit {code}"
    migration = {"id": "migrate", "command": gate, "retry": {"max_failures": 1}}
    new = SERVICE | old | {"id": "web", "command": f"{note('new')}; {SLEEP}", "after": "migrate"}
    fleet("job apply -", json.dumps([new, migration]))
    fleet.until("job show migrate", " online ")
    has(fleet("job show web"), "version 2 waits for migrate")

    here("go").touch()
    fleet.until("job events web", "back at version 1" if code else "version 2 is rolled out")
    expected = ["old", "migrated"] + ([] if code else ["new"])
    assert lines("log", len(expected)) == expected


def test_an_updated_schedule_waits_for_its_new_dependency(fleet):
    fleet.apply(id="tick", command=note("old"), schedule=NEVER)
    fleet.apply("", id="migrate", command=f"sleep 2.5; {note('migrated')}")
    fleet.apply("", id="tick", command=note("new"), schedule="* * * * * *", after="migrate")
    assert lines("log", 2)[:2] == ["migrated", "new"]


def test_a_submitted_service_takes_every_command_and_keeps_its_tasks(fleet):
    submit = ("job", "submit", "--id", "web", "--type", "service", "--tasks", "2", "--")
    run(*fleet.words, *submit, "sh", "-c", f"{note('$QUORATE_TASK')}; {SLEEP}")
    lines("log", 2)

    has(fleet("job apply -", fleet("job export web")), "unchanged")
    fleet("job scale web 3 --watch")
    assert sorted(lines("log", 3)) == ["0", "1", "2"]

    fleet("job pause web")
    wait_until("no task runs", lambda: fleet.json("job show web")["counts"]["pending"] == 3)
    fleet("job resume web --watch")
    has(fleet("job restart web") + fleet("job events web"), "restarting, as asked")
