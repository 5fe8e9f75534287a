"""Services through the absence of their masters, the upgrades of their executors, and changes."""

import collections
import concurrent.futures
import contextlib
import os
import pathlib
import re
import signal
import sys
import threading
import time

import pytest
from engines import processes
from fleet import has, reload, started
from members import Member, wait_until
from programs import PROGRAM, TOOLS

QUICK = {"type": "service", "update": {"healthy_for": "100ms"}, "retry": {"backoff": "100ms"}}
WEB = {
    "id": "web",
    "type": "service",
    "command": f"echo $VERSION $$ >index.html; exec {sys.executable} -m http.server --bind 127.0.0.1 $PORT",
    "ports": ["http"],
    "publish": [{"key": "traefik/http/services/web/loadbalancer/servers/{task}/url", "value": "http://{address}"}],
    "health": {"http": "/", "interval": "500ms", "timeout": "20s"},
    "stop_delay": "3s",
    "update": {"order": "start-first", "healthy_for": "500ms"},
    "disconnect": {"replace_after": "10m"},
}


def sleepers(seconds):
    return processes("sleep", str(seconds))


def start_traefik(fleet):
    proxy = Member("traefik")
    fleet("kv put traefik/http/routers/web/rule PathPrefix(`/`)")
    fleet("kv put traefik/http/routers/web/service web")
    fleet.start(
        TOOLS / "traefik/bin/traefik",
        f"--entrypoints.web.address=127.0.0.1:{proxy.port}",
        f"--providers.etcd.endpoints={fleet.endpoints}",
        "--providers.providersThrottleDuration=100ms",
        "--global.checkNewVersion=false",
    )

    wait_until("Traefik serves", lambda: proxy.request("/")[0] == 200)
    return proxy


@contextlib.contextmanager
def visited(proxy):
    """Sends requests until the block ends, and counts their answers."""
    answers = collections.Counter()
    done = threading.Event()

    def visit():
        while not done.wait(0.05):
            answers[proxy.request("/")] += 1

    with concurrent.futures.ThreadPoolExecutor() as pool:
        visitor = pool.submit(visit)
        try:
            yield answers
        finally:
            done.set()
        visitor.result()


@pytest.mark.stage("extended")
def test_traefik_loses_no_request_of_a_service_with_one_task():
    with started() as fleet:
        executors = [fleet.agent(name) for name in "ab"]
        fleet.apply(**WEB, environment={"VERSION": "old"})
        proxy = start_traefik(fleet)

        with visited(proxy) as answers:
            # The outage that is tried, not a wait for something.
            fleet.masters[0].running.kill()
            time.sleep(60)
            fleet.start_masters()

            fleet("kv put traefik/http/routers/back/rule PathPrefix(`/back`)")
            fleet("kv put traefik/http/routers/back/service noop@internal")
            wait_until("Traefik follows the keys again", lambda: proxy.request("/back")[0] == 418)

            for executor in executors:
                reload(executor)
            assert len(answers) == 1, "one process has served so far"

            fleet.apply(**WEB, environment={"VERSION": "new"})
            wait_until("the stand-in is gone", lambda: len(fleet.json("job show web")["task_list"]) == 1)
            assert proxy.request("/")[1].startswith("new")

            (task,) = fleet.json("job show web")["task_list"]
            fleet(f"executor drain {task['executor']} --wait")

        assert {status for status, _ in answers} == {200}, answers
        assert answers.total() > 300


def test_only_a_service_that_chooses_it_runs_on_and_is_restarted_without_masters():
    with started() as fleet:
        executor = fleet.agent("a")
        check = {"command": f"test ! -e {fleet.place}/ill", "interval": "500ms", "start_within": "1h"}
        fleet.apply(id="ill", command="exec sleep 7000", health=check, disconnect={"replace_after": "1h"}, **QUICK)
        fleet.apply(id="leased", command="exec sleep 7001", **QUICK)
        fleet.apply(id="free", command="echo start; exec sleep 7002", disconnect={"replace_after": "1h"}, **QUICK)

        fleet.masters[0].running.kill()
        wait_until("the lease ends", lambda: not sleepers(7001))
        executor.process.send_signal(signal.SIGURG)
        executor.says("does not restart")
        pathlib.Path("ill").touch()
        executor.says("is started again here")

        (first,) = sleepers(7002)
        os.kill(first, signal.SIGKILL)
        second = wait_until("a new process", lambda: set(sleepers(7002)) - {first})

        fleet.start_masters()
        wait_until("the other service is back", lambda: sleepers(7001))
        assert set(sleepers(7002)) == second
        assert fleet("job logs free") == "start\nstart\n"
        fleet.until("job show ill", "health: down")


def test_a_bad_version_that_starts_first_stops_nothing_and_leaves_its_output():
    job = {**QUICK, "id": "web", "update": {"order": "start-first", "healthy_for": "2s"}}
    with started() as fleet:
        fleet.agent("a")
        fleet.apply(**job, command="exec sleep 7007")
        (old,) = sleepers(7007)

        fleet.apply(code=1, **job, command="echo boom; exit 1")
        has(fleet("job logs web --all --attempts"), "boom")
        assert sleepers(7007) == [old]


def test_of_two_copies_the_one_stops_that_was_cut_off():
    with started() as fleet:
        absent = fleet.agent("a")
        fleet.apply(id="free", command="exec sleep 7003", disconnect={"replace_after": "3s"}, **QUICK)
        (first,) = sleepers(7003)
        fleet.agent("b")

        absent.process.send_signal(signal.SIGSTOP)
        second = wait_until("a second copy", lambda: set(sleepers(7003)) - {first})
        assert first in sleepers(7003)

        absent.process.send_signal(signal.SIGCONT)
        wait_until("the first ends", lambda: set(sleepers(7003)) == second)


def test_tasks_that_start_print_and_end_during_restarts_lose_nothing():
    with started() as fleet:
        executor = fleet.agent("a")
        fleet.apply(id="idle", command="exec sleep 7004", **QUICK)
        idle = sleepers(7004)
        count = f"n=0; until [ -e {fleet.place}/stop ]; do n=$((n+1)); echo $n; sleep 0.01; done; exit 7"
        fleet.apply("", id="count", command=count, retry={"max_failures": 1})
        fleet.apply("", id="short", tasks=60, command=f"echo $QUORATE_TASK >>{fleet.place}/ran; sleep 0.1")

        for _ in range(10):
            reload(executor)
        fleet("job watch short")
        assert sorted(map(int, pathlib.Path("ran").read_text().split())) == list(range(60))

        pathlib.Path("stop").touch()
        has(fleet("job watch count", code=1), "code 7")
        printed = list(map(int, fleet("job logs count").split()))
        assert printed and printed == list(range(1, len(printed) + 1))

        assert sleepers(7004) == idle
        executor.kill()
        wait_until("the guard notices the executor's death", lambda: not sleepers(7004))


def test_a_restart_that_cannot_work_changes_nothing():
    with started() as fleet:
        program = fleet.place / "installed"
        program.symlink_to(PROGRAM)
        settings = pathlib.Path("agent.toml")
        settings.write_text("slots = 2")
        executor = fleet.start(program, *fleet.words[1:], "agent", "--data-dir", "a", "--config", settings)
        fleet.apply(id="idle", command="exec sleep 7005", **QUICK)
        idle = sleepers(7005)

        for text, cause in [("slots = 3", "slots has changed"), ("slats = 2", "slats")]:
            settings.write_text(text)
            executor.process.send_signal(signal.SIGURG)
            executor.says(cause)

        settings.write_text("slots = 2")
        program.unlink()
        executor.process.send_signal(signal.SIGURG)
        executor.says("No such file")

        program.symlink_to(PROGRAM)
        reload(executor)
        assert sleepers(7005) == idle


def test_health_follows_the_tasks():
    with started() as fleet:
        executors = [fleet.agent(name) for name in "ab"]
        fleet.apply(id="wide", tasks=2, slots=8, command="exec sleep 7006", **QUICK)
        has(fleet("job show wide"), "health: healthy, 2 of 2")

        for executor, health, left in zip(executors, ["degraded", "down"], [1, 0], strict=True):
            executor.process.terminate()
            fleet.until("job list", health)
            (job,) = fleet.json("job list")["jobs"]
            assert (job["state"], job["health"], job["healthy_tasks"]) == ("running", health, left)
        has(fleet.masters[0].request("/api/v1/jobs/wide")[1], "it is down")

        fleet("job pause wide")
        assert "health" not in fleet.json("job show wide")


def test_what_a_task_uses_is_shown_and_is_not_in_the_log():
    work = "import time\nkept = b'x' * 80_000_000\nwhile True: sum(range(500_000)); time.sleep(0.05)"
    with started() as fleet:
        fleet.agent("a")
        fleet.apply(id="busy", command=[sys.executable, "-c", work], resources={"memory": "200MiB"}, **QUICK)

        (task,) = wait_until("a measurement", lambda: fleet.json("job show busy").get("usage"))
        assert 80e6 < task["used"]["memory_bytes"] < 120e6 and 0 < task["used"]["cpu"] < 1, task
        for line in ("job show busy", "executor show a"):
            assert re.search(r"\d+MiB of 200MiB", fleet(line))

        entries = fleet.masters[0].metric("etcd_server_proposals_applied_total")
        used = fleet.json("executor show a")["used"]
        wait_until("the next measurement", lambda: fleet.json("executor show a")["used"] != used)
        assert fleet.masters[0].metric("etcd_server_proposals_applied_total") == entries > 0


def test_memory_that_forked_processes_share_counts_once():
    work = (
        "import os, time; data = b'x' * (40 << 20); os.fork(); os.fork(); print('forked', flush=True); time.sleep(600)"
    )
    with started() as fleet:
        fleet.agent("a", "--cgroup", "off")
        fleet.apply(id="forks", command=[sys.executable, "-c", work], resources={"memory": "64MiB"}, **QUICK)
        wait_until("four processes", lambda: fleet("job logs forks").count("forked") == 4)

        (task,) = wait_until("a measurement", lambda: fleet.json("job show forks").get("usage"))
        assert 40 << 20 < task["used"]["memory_bytes"] < 80 << 20, task
