"""Every key of a job file, by its effect on real processes."""

import itertools
import json
import os
import pathlib
import re
import signal
import sys
from collections.abc import Callable, Iterator

import pytest
from fleet import Fleet, has, started
from members import PORTS, run, wait_until
from programs import PROGRAM

Test = Callable[..., None]
SHOWN: set[str] = set()
QUICK = {"healthy_for": "50ms"}
SERVICE = {"type": "service", "update": QUICK}
ONCE = {"max_failures": 1}


def shows(keys: str) -> Callable[[Test], Test]:
    """Marks a test as that of these keys."""
    SHOWN.update(keys.split())
    return lambda test: test


@pytest.fixture
def fleet() -> Iterator[Fleet]:
    with started() as fleet:
        fleet.agent("one", "--labels", "zone=a,disk=hdd", "--resources", "gpu=1", "--cgroup", "off")
        yield fleet


def here(name: str) -> pathlib.Path:
    return pathlib.Path(name).absolute()


def lines(name: str, count: int) -> list[str]:
    """The lines of a file, when it has so many."""
    return wait_until(
        f"{count} lines of {name}",
        lambda: found if here(name).exists() and len(found := here(name).read_text().splitlines()) >= count else None,
    )


def note(text: str) -> str:
    """A command that adds a line to the file `log`."""
    return f"echo {text} >>{here('log')}"


def test_each_key_has_a_test() -> None:
    def keys_in(job: str) -> list[str]:
        said = run(PROGRAM, "job", "check", "--offline", "-", stdin=job, check=False).stderr
        return re.findall(r"the keys here are (.*)", said)[0].split(", ")

    tables = ("retry", "health", "update", "schedule", "placement", "files", "secrets", "steps")
    keys = {f"{table}.{key}" for table in tables for key in keys_in(f'{{"{table}": {{"zzzzzz": 1}}}}')}
    keys |= set(keys_in('{"zzzzzz": 1}')) - set(tables)

    # test_tasks.py and test_services.py have secrets and the inherited environment, test_engine.py the config of
    # a job type, test_containers.py the keys of an image, and test_staying_up.py what keeps a service up.
    # test_failover.py has readiness and interruptions, test_volumes.py has volumes, and test_canaries.py has canaries.
    elsewhere = {
        "image",
        "entrypoint",
        "pull",
        "shared_memory",
        "disconnect",
        "readiness",
        "on_interruption",
        "volumes",
        "abandon_volumes_after",
        "update.order",
        "update.canaries",
        "update.promote_after",
        *(f"steps.{key}" for key in ("image", "entrypoint", "pull", "shared_memory")),
        "inherit_environment",
        "config",
        "config_base64",
        "schedule.history",
        *(key for key in keys if key.startswith("secrets.")),
    }
    assert keys - elsewhere == SHOWN


@shows("id type command tasks environment directory first_port output_limit")
def test_what_a_task_starts_with(fleet: Fleet) -> None:
    command = 'seq 100000; echo "$QUORATE_JOB $PORT $V $PWD"'
    fleet.apply(
        id="a",
        tasks=2,
        command=command,
        environment={"V": "v"},
        directory=str(here("")),
        first_port=9000,
        output_limit="4KiB",
    )

    output = fleet("job logs a --task 1")
    assert output.endswith(f"a 9001 v {here('')}\n") and len(output) <= 4096


@shows("files.path files.content files.base64 files.source files.executable")
def test_files(fleet: Fleet) -> None:
    here("beside").write_text("copied")
    fleet.apply(
        id="a",
        command=["bin/run"],
        files=[
            {"path": "bin/run", "content": "#!/bin/sh\ncat data; od -An -tx1 bytes", "executable": True},
            {"path": "bytes", "base64": "/wD+"},
            {"path": "data", "source": "beside"},
        ],
    )
    assert fleet("job logs a") == "copied ff 00 fe\n"


@shows("keep")
def test_an_ended_job_goes(fleet: Fleet) -> None:
    fleet.apply(id="kept", command="true", keep="7d")
    fleet.apply("", id="a", command=note("ran"), keep="1s")
    lines("log", 1)
    wait_until("its end", lambda: [job["id"] for job in fleet.json("job list")["jobs"]] == ["kept"])


@shows("slots resources project")
@pytest.mark.parametrize("bound", [{"slots": 8}, {"resources": {"gpu": 1}}, {"project": "small"}])
def test_tasks_take_turns(fleet: Fleet, bound: dict[str, object]) -> None:
    fleet("project set small --quota slots=1")
    fleet.apply(id="a", tasks=3, command=f"{note('in')}; sleep 0.2; {note('out')}", **bound)
    assert lines("log", 6) == ["in", "out"] * 3


@shows("priority")
def test_the_higher_priority_runs_first(fleet: Fleet) -> None:
    fleet.apply(id="full", slots=8, command="exec sleep 600", **SERVICE)
    for name, priority in (("low", 1), ("high", 2)):
        fleet.apply("", id=name, slots=8, command=note(name), priority=priority)
    fleet("job cancel full")
    assert lines("log", 2) == ["high", "low"]


@shows("placement.required placement.preferred placement.spread placement.apart")
def test_where_tasks_run(fleet: Fleet) -> None:
    fleet.agent("two", "--labels", "zone=b,disk=ssd,spot=yes")
    fleet.agent("three", "--labels", "zone=a,disk=ssd")

    def executors(name: str, tasks: int, **placement: object) -> list[str]:
        fleet.apply(
            id=name,
            tasks=tasks,
            command=f"echo $QUORATE_EXECUTOR >>{here(name)}; exec sleep 600",
            placement=placement,
            **SERVICE,
        )
        return sorted(lines(name, tasks))

    assert executors("spread", 4, spread="zone").count("2") == 2
    assert executors("required", 2, required="zone!=b,disk=ssd") == ["3", "3"]
    assert executors("preferred", 2, preferred="disk = hdd") == ["1", "1"]
    assert executors("apart", 1, apart=["required", "preferred"]) == ["2"]
    assert executors("absent", 2, required="!spot, disk = ssd") == ["3", "3"]


@shows("placement.drain_order")
def test_the_lower_drain_order_moves_first(fleet: Fleet) -> None:
    for name, order in (("a", 2), ("b", 1)):
        fleet.apply(
            id=name,
            command=f"trap '{note(name)}; exit' TERM; sleep 600 & wait",
            placement={"drain_order": order},
            **SERVICE,
        )
    fleet("executor drain 1")
    has(
        fleet("executor show 1") + fleet("job why b"),
        "it is draining",
        "whose drain_order is lower",
        "it cannot move: no executor fits",
    )

    fleet.agent("two")
    fleet("executor drain 1 --wait")
    assert lines("log", 2) == ["b", "a"]


@shows("retry.max_failures retry.backoff retry.backoff_max retry.growth_percent")
def test_retries(fleet: Fleet) -> None:
    retry = {"max_failures": 4, "backoff": "100ms", "growth_percent": 1000, "backoff_max": "1200ms"}
    fleet.apply(code=1, id="a", command=f"{note('$(date +%s%3N)')}; exit 1", retry=retry)

    starts = [int(line) for line in lines("log", 4)]
    waits = [later - earlier for earlier, later in itertools.pairwise(starts)]
    assert len(waits) == 3 and waits[0] >= 100 and waits[1] >= 1000 and 1200 <= waits[2] < 10_000


@shows("retry.reset_after")
def test_failures_are_forgotten_after_a_long_run(fleet: Fleet) -> None:
    fleet.apply(
        "",
        id="a",
        command=f"{note('ran')}; sleep 1; exit 1",
        retry={"max_failures": 2, "backoff": "1ms", "reset_after": "1ms"},
    )
    lines("log", 3)


@shows("stop_timeout")
@pytest.mark.parametrize("ender", ["cancel", "failure"])
def test_every_process_has_its_time_whoever_ends_it(fleet: Fleet, ender: str) -> None:
    # The shell of a text ends at once, and the program below it needs longer than a cancel's least time.
    seconds = 11 if ender == "cancel" else 1
    here("slow").write_text(f"trap 'sleep {seconds}; {note('clean')}; exit' TERM\n{note('up')}\nsleep 600 & wait")
    fails = f"until [ -e {here('fail')} ]; do sleep 0.05; done; exit 1"
    fleet.apply(
        "",
        id="a",
        tasks=2,
        command=f"[ $QUORATE_TASK = 0 ] && {{ {fails}; }}; sh {here('slow')}; true",
        stop_timeout="30s",
        retry=ONCE,
    )
    lines("log", 1)

    if ender == "cancel":
        fleet("job cancel a --watch")
    else:
        here("fail").touch()
    assert lines("log", 2) == ["up", "clean"]


def test_a_process_that_stays_is_killed_after_its_time(fleet: Fleet) -> None:
    fleet.apply(
        id="a", command=f"sh -c \"trap '' TERM; {note('up')}; sleep 600\"; true", stop_timeout="200ms", **SERVICE
    )
    fleet.apply(id="b", command="exec sleep 600", **SERVICE)
    lines("log", 1)
    assert fleet("job cancel a b --watch --force-after 50s").count("is canceled") == 2


@shows("ports publish stop_delay")
def test_a_task_leaves_discovery_and_is_asked_to_end_later(fleet: Fleet) -> None:
    command = f"trap '{note('$(date +%s%3N)')}; exit' TERM; {note('$PORT_WEB')}; sleep 600 & wait"
    publish = [{"key": "proxy/{task}", "value": "at {port}"}]
    fleet.apply(id="a", command=command, ports=["web"], publish=publish, stop_delay="1s", **SERVICE)
    assert fleet("kv get proxy/0").strip() == f"at {lines('log', 1)[0]}"

    asked_ms = int(run("date", "+%s%3N").stdout)
    fleet("job pause a")
    assert "proxy/" not in fleet("kv list")
    assert int(lines("log", 2)[1]) - asked_ms >= 1000


@shows("time_limit task_time_limit")
def test_time_limits(fleet: Fleet) -> None:
    has(fleet.apply(code=1, id="a", command="sleep 600", time_limit="300ms"), "its time limit of 300ms")

    retry = {"max_failures": 2, "backoff": "10ms"}
    has(fleet.apply(code=1, id="b", command="sleep 600", task_time_limit="200ms", retry=retry), "its time limit")
    assert fleet.json("job show b")["task_list"][0]["starts"] == 2


@shows("health.http health.port health.interval")
def test_a_check_over_http(fleet: Fleet) -> None:
    port = next(PORTS)
    server = [sys.executable, "-m", "http.server", "--bind", "127.0.0.1", "--directory", str(here("")), str(port)]
    fleet.apply("", id="a", command=server, health={"http": "/well", "port": port, "interval": "20ms"}, **SERVICE)
    wait_until("many checks", lambda: run(*fleet.words, "job", "logs", "a", check=False).stdout.count("GET /well") > 40)
    assert fleet.json("job show a")["counts"]["online"] == 0

    here("well").touch()
    wait_until("a passed check", lambda: fleet.json("job show a")["counts"]["online"])


@shows("health.command health.timeout health.start_within health.failures")
def test_checks_that_fail(fleet: Fleet) -> None:
    hangs = {"command": "sleep 600", "interval": "50ms", "timeout": "50ms", "start_within": "300ms"}
    has(fleet.apply(code=1, id="a", command="exec sleep 600", health=hangs, **SERVICE), "no answer within 50ms")

    fleet("kv put password hunter2")
    passes_once = {"command": f"mkdir {here('once')} || {{ echo $P >&2; exit 1; }}", "interval": "50ms", "failures": 5}
    fleet.apply(
        "",
        id="b",
        command="exec sleep 600",
        health=passes_once,
        secrets=[{"variable": "P", "key": "password"}],
        **SERVICE,
    )
    assert "hunter2" not in fleet.until("job events b", "5 health checks failed in a row") + fleet("job show b")


@shows("update.parallel update.healthy_for")
def test_a_change_replaces_so_many_and_waits(fleet: Fleet) -> None:
    fleet.apply(id="a", tasks=3, command="exec sleep 600", **SERVICE)
    fleet.apply(
        id="a",
        type="service",
        tasks=3,
        command=f"{note('$(date +%s%3N)')}; exec sleep 600",
        update={"parallel": 2, "healthy_for": "3s"},
    )

    first, second, third = (int(line) for line in lines("log", 3))
    assert second - first < 3000 <= third - first


@shows("update.deadline update.on_failure")
@pytest.mark.parametrize(("rule", "starts"), [("rollback", ["old", "new", "old"]), ("halt", ["old", "new"])])
def test_a_change_that_misses_its_deadline(fleet: Fleet, rule: str, starts: list[str]) -> None:
    fleet.apply(id="a", command=f"{note('old')}; exec sleep 600", **SERVICE)
    update = {**QUICK, "deadline": "3s", "on_failure": rule}
    fleet.apply(
        code=1,
        id="a",
        type="service",
        command=f"{note('new')}; exec sleep 600",
        health={"command": "false"},
        update=update,
    )
    assert lines("log", len(starts)) == starts


def test_a_first_version_that_dies_fails_its_watch(fleet: Fleet) -> None:
    has(
        fleet.apply(code=1, id="a", type="service", command="sleep 0.5; exit 3"),
        "has not reached version 1",
        "exit code 3",
    )


@shows("schedule.cron schedule.time_zone")
def test_a_schedule_follows_its_zone(fleet: Fleet) -> None:
    hour = int(run("env", "TZ=XXX-9", "date", "+%H").stdout)
    cron = f"* * {hour},{(hour + 1) % 24} * * *"
    fleet.apply(id="utc", command=note("utc"), schedule=cron)
    fleet.apply(id="tokyo", command=note("tokyo"), schedule={"cron": cron, "time_zone": "Asia/Tokyo"})
    assert set(lines("log", 2)) == {"tokyo"}


@shows("schedule.overlap")
def test_runs_that_overlap(fleet: Fleet) -> None:
    for rule in ("skip", "allow", "replace"):
        command = f"trap 'echo stop >>{here(rule)}; exit' TERM; echo start >>{here(rule)}; sleep 600 & wait"
        fleet.apply(id=rule, command=command, schedule={"cron": "0/2 * * * * *", "overlap": rule})

    assert lines("replace", 3)[:3] == ["start", "stop", "start"]
    assert set(lines("allow", 2)) == {"start"} and lines("skip", 1) == ["start"]


@shows("schedule.skip_after")
def test_a_run_that_is_late(fleet: Fleet) -> None:
    second = (int(run("date", "+%-S").stdout) + 4) % 60
    fleet.apply(id="skipped", command=note("skipped"), schedule={"cron": f"{second} * * * * *", "skip_after": "1s"})
    fleet.apply(id="late", command=note("late"), schedule=f"{second} * * * * *")
    master = fleet.masters[0].running.process.pid

    os.kill(master, signal.SIGSTOP)
    wait_until("the time", lambda: (int(run("date", "+%-S").stdout) - second) % 60 in range(2, 30))
    os.kill(master, signal.SIGCONT)
    assert lines("log", 1) == ["late"] and fleet.json("job show skipped")["children"] == []


@shows("after steps.name steps.command steps.tasks steps.after steps.resources")
def test_steps_and_jobs_come_in_their_order(fleet: Fleet) -> None:
    first = {
        "name": "first",
        "tasks": 2,
        "resources": {"gpu": 1},
        "command": f"{note('in')}; sleep 0.2; {note('$QUORATE_JOB')}",
    }
    jobs = [
        {"id": "b", "command": note("b"), "after": "a"},
        {"id": "a", "steps": [{"name": "second", "command": note("second"), "after": "first"}, first]},
    ]
    fleet("job apply - --watch", stdin=json.dumps(jobs))
    assert lines("log", 6) == ["in", "a.first", "in", "a.first", "second", "b"]


def test_a_forced_job_does_not_run_beside_its_successor() -> None:
    with started() as fleet:
        agent = fleet.agent("one", "--labels", "zone=a")
        fleet.agent("two", "--labels", "zone=b")
        command = f"exec 9>>{here('lock')}; flock -n 9 && {note('alone')} || {note('twice')}; exec sleep 600"
        fleet.apply(id="a", command=command, placement={"required": "zone = a"}, **SERVICE)

        agent.process.send_signal(signal.SIGSTOP)
        fleet("job cancel a --force-after 1ms --watch")
        fleet("job delete a")
        fleet.apply("", id="a", command=command, placement={"required": "zone = b"}, **SERVICE)
        agent.process.send_signal(signal.SIGCONT)
        assert lines("log", 2) == ["alone", "alone"]
