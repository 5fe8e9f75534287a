"""What outlives the faults of masters and executors: results, running tasks and readiness."""

import fcntl
import os
import pathlib
import shutil
import signal
import time

import pytest
from engines import processes
from fleet import has, reload, started
from members import wait_until
from programs import PROGRAM

QUICK = {"type": "service", "update": {"healthy_for": "100ms"}, "retry": {"backoff": "100ms"}}
FREE = {"disconnect": {"replace_after": "1h"}}
# How an executor can end while its machine stays up.
ENDS = {"crash": signal.SIGKILL, "restart": signal.SIGUSR1}
extended = pytest.mark.stage("extended")


def sleepers(seconds):
    return processes("sleep", str(seconds))


def lines(name):
    path = pathlib.Path(name)
    return path.read_text().splitlines() if path.exists() else []


def end(executor, how):
    executor.process.send_signal(ENDS[how])
    assert executor.process.wait() == {"crash": -signal.SIGKILL, "restart": 0}[how]


def start_waiting_job(fleet, **job):
    """Starts a batch job that does its work once the file `go` exists."""
    command = f"echo >>{fleet.place}/began; until [ -e {fleet.place}/go ]; do sleep 0.05; done; "
    fleet.apply("", id="work", command=command + f"echo done; echo >>{fleet.place}/done", **job)
    fleet.until("job show work", " online ")


def finish_waiting_job():
    pathlib.Path("go").touch()
    wait_until("the task ends", lambda: lines("done") and not processes("executor:", "task-guard"))


@pytest.mark.parametrize(
    "fault", ["none", "reload", "crash", pytest.param("restart", marks=extended), pytest.param("stop", marks=extended)]
)
def test_a_task_that_ends_without_masters_does_not_run_again(fault):
    with started() as fleet:
        executor = fleet.agent("a")
        start_waiting_job(fleet)

        fleet.masters[0].running.kill()
        finish_waiting_job()
        wait_until("the result is stored", pathlib.Path("a/results").exists)
        stays_up = fault in ("none", "reload")
        if stays_up:
            executor.says("fenced")
        else:
            executor.process.send_signal(ENDS.get(fault, signal.SIGTERM))
            executor.process.wait()

        if fault == "reload":
            executor.process.send_signal(signal.SIGURG)

        fleet.start_masters()
        if not stays_up:
            fleet.agent("a")
        fleet("job watch work")
        assert len(lines("began")) == 1


@pytest.mark.parametrize("how", ENDS)
def test_tasks_with_disconnect_survive_their_executor_with_all_their_output(how):
    count = 'trap "echo stopped; exit" TERM; touch own; while [ -e own ]; do n=$((n+1)); echo $n; sleep 0.01; done'
    with started() as fleet:
        executor = fleet.agent("a")
        fleet.apply(id="free", command=count, health={"command": "test -e own", "interval": "200ms"}, **QUICK, **FREE)
        fleet.apply(id="leased", command="exec sleep 7100", **QUICK)
        (task,) = fleet.json("job show free")["task_list"]

        # The second round adopts a guard that is no child of its executor, and has gone through a restart in place.
        for _ in range(2):
            end(executor, how)
            wait_until("the other task ends", lambda: not sleepers(7100))
            wait_until("the guard keeps the output", lambda: list(pathlib.Path("a/guards").glob("*/output")))

            executor = fleet.agent("a")
            wait_until("the other task is back", lambda: sleepers(7100))
            reload(executor)

        (after,) = fleet.json("job show free")["task_list"]
        assert (after["executor"], after["epoch"], after["state"]) == (task["executor"], task["epoch"], "online")

        fleet("job cancel free --watch")
        *numbers, last = [it for it in fleet("job logs free").split() if it != "Terminated"]
        assert last == "stopped"
        # A crash loses what the executor had read and not yet written.
        assert how == "crash" or numbers == [str(number + 1) for number in range(len(numbers))]
        assert sorted(set(numbers), key=int) == numbers
        wait_until("the guard's files are removed", lambda: not os.listdir("a/guards"))


@pytest.mark.parametrize("how", ENDS)
@pytest.mark.parametrize("has_ended", [False, True])
def test_a_batch_task_with_disconnect_runs_once_through_the_end_of_its_executor(how, has_ended):
    with started() as fleet:
        executor = fleet.agent("a")
        start_waiting_job(fleet, **FREE)

        end(executor, how)
        if has_ended:
            finish_waiting_job()
        fleet.agent("a")
        pathlib.Path("go").touch()

        fleet("job watch work")
        assert (len(lines("began")), fleet("job logs work")) == (1, "done\n")


@pytest.mark.parametrize("how", ["reload", "restart"])
def test_batch_tasks_that_start_and_end_during_restarts_run_once_and_leave_nothing(how):
    with started() as fleet:
        executor = fleet.agent("a")
        command = f"echo $QUORATE_TASK >>{fleet.place}/began"
        fleet.apply("", id="work", tasks=150, command=command, on_interruption="fail", **FREE)

        for _ in range(4):
            if how == "reload":
                reload(executor)
            else:
                end(executor, how)
                executor = fleet.agent("a")

        fleet("job watch work")
        assert sorted(map(int, lines("began"))) == list(range(150))
        wait_until("the guards' files are removed", lambda: not os.listdir("a/guards"))


@pytest.mark.parametrize("ends", ["at once", "later"])
def test_a_task_that_starts_just_before_its_executor_exits_keeps_its_result(ends):
    with started() as fleet:
        executor = fleet.agent("a")
        wait = "" if ends == "at once" else f"until [ -e {fleet.place}/go ]; do sleep 0.05; done"
        script = pathlib.Path("task").absolute()
        script.write_text(f"#!/bin/sh\necho >>{fleet.place}/began\n{wait}\n")
        script.chmod(0o755)

        # A lease on the file delays its execution. The kernel announces that with a signal, here one that is ignored.
        with script.open() as held:
            fcntl.fcntl(held, fcntl.F_SETSIG, signal.SIGURG)
            fcntl.fcntl(held, fcntl.F_SETLEASE, fcntl.F_WRLCK)
            fleet.apply("", id="work", command=[str(script)], on_interruption="fail", **FREE)
            wait_until("the start is delayed", lambda: fcntl.fcntl(held, fcntl.F_GETLEASE) != fcntl.F_WRLCK)
            executor.process.send_signal(signal.SIGUSR1)
            fleet.until("-o json executor list", "shutting down")
            # Once a heartbeat has told the executor that it gets no further tasks, it waits for nothing but this start.
            time.sleep(0.5)
            executor.process.send_signal(signal.SIGSTOP)

        wait_until("the task runs", lambda: lines("began") and (wait or not processes("executor:", "task-guard")))
        executor.process.send_signal(signal.SIGCONT)
        assert executor.process.wait() == 0

        pathlib.Path("go").touch()
        fleet.agent("a")
        fleet("job watch work")
        assert len(lines("began")) == 1


def test_an_executor_that_cannot_store_a_result_starts_and_reports_it():
    with started() as fleet:
        executor = fleet.agent("a")
        start_waiting_job(fleet, **FREE)
        executor.kill()
        finish_waiting_job()

        pathlib.Path("a/results.new").mkdir()
        fleet.agent("a").says("cannot be stored")
        fleet("job watch work")
        assert len(lines("began")) == 1


def test_a_surviving_task_keeps_writing_while_its_executor_waits_for_a_container_engine():
    with started() as fleet:
        executor = fleet.agent("a")
        command = f"until [ -e {fleet.place}/called ]; do sleep 0.05; done; seq 100000; echo >{fleet.place}/done"
        fleet.apply(id="free", command=command + "; exec sleep 7109", **QUICK, **FREE)
        executor.kill()

        pathlib.Path("podman").write_text(f"#!/bin/sh\ntouch {fleet.place}/called; exec sleep 7108\n")
        os.chmod("podman", 0o755)
        words = (*fleet.words, "agent", "--name", "a", "--data-dir", "a", "--containers", "podman")
        executor = fleet.start("env", f"PATH={fleet.place}:{os.environ['PATH']}", *words)
        wait_until("the task has written more than a pipe holds", lambda: lines("done"))

        os.kill(*wait_until("the engine hangs", lambda: sleepers(7108)), signal.SIGKILL)
        assert executor.process.wait() != 0
        fleet.agent("a")
        assert fleet.until("job logs free", "100000").split() == [str(it + 1) for it in range(100000)]
        fleet("job cancel free --watch")


@pytest.mark.parametrize("victim", ["executor", "guard"])
def test_a_job_can_fail_instead_of_repeating_an_interrupted_task(victim):
    with started() as fleet:
        executor = fleet.agent("a")
        start_waiting_job(fleet, on_interruption="fail")

        if victim == "executor":
            executor.kill()
        else:
            os.kill(*processes("executor:", "task-guard"), signal.SIGKILL)
        fleet.agent("b")
        has(fleet("job watch work", code=1), "its outcome is unknown")
        assert len(lines("began")) == 1


@pytest.mark.parametrize("cause", ["signal", "directory", "cancel"])
def test_a_task_without_an_executor_can_be_stopped(cause):
    with started() as fleet:
        executor = fleet.agent("a")
        command = f"trap 'echo >{fleet.place}/asked; exit' TERM; sleep 7101 & wait"
        fleet.apply(id="free", command=command, **QUICK, **FREE)
        executor.kill()

        if cause == "signal":
            (guard,) = processes("executor:", "task-guard")
            os.kill(guard, signal.SIGTERM)
        elif cause == "directory":
            shutil.rmtree("a")
        else:
            fleet("job cancel free")
            fleet.agent("a")

        wait_until("the task ends", lambda: not sleepers(7101) and not processes("executor:", "task-guard"))
        assert bool(lines("asked")) == (cause != "directory")


def test_stopping_an_executor_stops_all_its_tasks_after_starting_their_replacements():
    job = {**QUICK, **FREE, "update": {"order": "start-first", "healthy_for": "100ms"}}
    command = "echo up >>$LOG; trap 'echo down >>$LOG; exit' TERM; sleep 7102 & wait"
    with started() as fleet:
        executor = fleet.agent("a")
        fleet.apply(id="web", command=command, environment={"LOG": f"{fleet.place}/log"}, **job)
        (old,) = sleepers(7102)
        fleet.agent("b")

        executor.process.terminate()
        assert executor.process.wait() == 0
        assert lines("log")[:3] == ["up", "up", "down"] and old not in sleepers(7102)


@pytest.mark.parametrize("how", [signal.SIGUSR1, signal.SIGTERM], ids=["restart", "stop"])
def test_an_executor_that_waits_for_replacements_does_not_drain_its_other_tasks(how):
    first = {**QUICK, "update": {"order": "start-first", "healthy_for": "100ms"}}
    with started() as fleet:
        executor = fleet.agent("a")
        fleet.apply(id="web", command="exec sleep 7105", **first)
        fleet.apply(id="free", command="exec sleep 7106", **QUICK, **FREE)
        fleet.apply(id="db", command="exec sleep 7107", volumes=["data"], abandon_volumes_after="1h", **QUICK)
        survivors = sleepers(7106)
        fleet.agent("b")

        executor.process.send_signal(how)
        assert executor.process.wait() == 0
        fleet.agent("a")
        wait_until("the task with the volume is back", lambda: sleepers(7107))

        assert [(it["executor_name"], it["state"]) for it in fleet.json("volume list")["volumes"]] == [("a", "in use")]
        assert how == signal.SIGTERM or sleepers(7106) == survivors


def test_a_copied_data_directory_gets_an_id_of_its_own():
    with started() as fleet:
        fleet.agent("a")
        fleet.apply(id="db", command="exec sleep 7103", volumes=["data"], **QUICK)
        (task,) = sleepers(7103)

        shutil.copytree("a", "b")
        fleet.agent("b").says("is a copy")
        wait_until("the new id is stored", lambda: lines("a/executor") != lines("b/executor"))

        assert sleepers(7103) == [task]
        assert [it["state"] for it in fleet.json("executor list")["executors"]] == ["ready", "ready"]
        assert "a" in [it["executor_name"] for it in fleet.json("volume list")["volumes"] if it["state"] == "in use"]


def test_an_unready_task_leaves_discovery_holds_an_update_and_stays_alive():
    with started() as fleet:
        fleet.agent("a")
        job = {
            **QUICK,
            "id": "web",
            "tasks": 2,
            "ports": ["http"],
            "publish": [{"key": "web/{task}"}],
            "readiness": {"command": f"cat {fleet.place}/ready-$VERSION", "interval": "100ms", "failures": 1},
            "command": "exec sleep 7104",
        }
        ready = pathlib.Path("ready-1")
        ready.touch()
        fleet.apply(**job, environment={"VERSION": "1"})
        old = set(sleepers(7104))

        def published():
            return len(fleet.json("kv list web/")["items"])

        assert published() == 2
        ready.unlink()
        wait_until("both leave discovery", lambda: published() == 0)
        has(fleet("job show web"), "not ready", "No such file", "health: down")

        ready.touch()
        wait_until("both are back", lambda: published() == 2)
        assert set(sleepers(7104)) == old

        fleet.apply("", **job, environment={"VERSION": "2"})
        fleet.until("job show web", "ready-2")
        assert (published(), len(old & set(sleepers(7104)))) == (1, 1)

        pathlib.Path("ready-2").touch()
        wait_until("the update ends", lambda: published() == 2 and not old & set(sleepers(7104)))


def test_a_reload_follows_a_link_in_the_path_and_the_executor_shows_its_version():
    with started() as fleet:
        # A hard link has a path of its own, and costs no copy if the file system allows it.
        for name in ("old", "new"):
            try:
                os.link(PROGRAM, name)
            except OSError:
                shutil.copy(PROGRAM, name)
        link = fleet.place / "quorate"
        link.symlink_to("old")

        words = ("quorate", *fleet.words[1:], "agent", "--name", "a", "--data-dir", "a")
        executor = fleet.start("env", f"PATH={fleet.place}:{os.environ['PATH']}", *words)
        executor.says("registered")
        link.unlink()
        link.symlink_to("new")
        reload(executor)

        assert os.readlink(f"/proc/{executor.process.pid}/exe") == str(fleet.place / "new")
        version = fleet.json("executor show a")["version"]
        assert version and version in fleet("--version")
