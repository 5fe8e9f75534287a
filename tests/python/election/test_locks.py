"""`quorate lock`, and what it shares with `quorate elect`."""

import os
import pathlib
import signal
import subprocess

import pytest
from members import READY, SOON, run, wait_until
from programs import PROGRAM
from stores import Store, refused

WRAPPERS = [("lock", "door"), ("elect", "--name", "boss")]
# The work has a session of its own and ignores SIGTERM. It holds a lock of the kernel, by which its successor finds it.
HIDDEN = (
    """setsid flock busy sh -c 'trap "" TERM; touch begun; exec sleep 600' & while ! test -e end; do sleep 0.02; done"""
)


@pytest.fixture
def store():
    with Store(PROGRAM) as store:
        yield store


def quorate(store, *words):
    return [PROGRAM, "--endpoints", store.address, *words]


def appears(file):
    wait_until(f"the file {file}", pathlib.Path(file).exists)


def contenders(store, name):
    return store.etcdctl("get", "--prefix", "--keys-only", f"{name}/").split()


@pytest.mark.parametrize("fault", ["end", "delete", signal.SIGTERM, signal.SIGUSR1, signal.SIGSTOP])
def test_all_work_is_gone_before_the_next_holder_begins(store, fault):
    holder = store.start(*quorate(store, "lock", "door", "--ttl", "3s", "--grace", "100ms", "--", "sh", "-c", HIDDEN))
    appears("begun")

    if fault == "end":
        pathlib.Path("end").touch()
    elif fault == "delete":
        store.etcdctl("del", "--prefix", "door/")
        holder.says("the lock is lost")
    else:
        holder.process.send_signal(fault)
    run(*quorate(store, "lock", "door", "--", "flock", "--nonblock", "busy", "true"))

    holder.process.send_signal(signal.SIGCONT)
    assert holder.process.wait(SOON) == {"end": 0, signal.SIGUSR1: -signal.SIGUSR1, signal.SIGSTOP: 3}.get(fault, 1), (
        holder.output()
    )


def test_what_takes_the_output_of_a_script_may_finish(store):
    script = "exec > >(cat >part; sleep 0.3; mv part whole); echo all"
    assert run(*quorate(store, "lock", "door", "--", "bash", "-c", script)).stderr == ""
    assert pathlib.Path("whole").read_text() == "all\n"


def test_work_is_ended_although_nobody_reads_its_errors(store):
    # `yes` outlives the script, and fills the pipe in which the guard's warning belongs.
    command = quorate(store, "lock", "door", "--grace", "1s", "--", "sh", "-c", "yes >&2 &")
    with subprocess.Popen(command, stderr=subprocess.PIPE) as holder:
        assert holder.wait(SOON) == 0


def test_a_stopped_command_cleans_up_and_a_second_ctrl_c_kills_it(store):
    script = "trap 'echo cleans' TERM; echo $$; kill -STOP $$; exec sleep 600"
    holder = store.start(*quorate(store, "lock", "door", "--grace", "1h", "--", "sh", "-c", script))
    status = pathlib.Path("/proc", holder.says("\n").strip(), "status")
    wait_until("its stop", lambda: "(stopped)" in status.read_text())

    holder.process.send_signal(signal.SIGINT)
    holder.says("cleans")
    wait_until("its end", lambda: holder.process.send_signal(signal.SIGINT) or holder.process.poll(), pause=0.3)
    assert not status.exists()


def test_a_command_has_what_it_would_have_without_the_lock(store):
    # The sixth field is the session, which has the terminal.
    script = 'cat; printf %s "$0" | od -An -tx1; cut -d" " -f6 /proc/self/stat'
    script += "; grep NoNewPrivs /proc/self/status; echo more >&5"
    command = ["sh", "-c", script, os.fsdecode(b"\xff")]
    # A guard that may kill all processes would allow `sudo` anyway.
    shell = ["setpriv", "--bounding-set=-kill", "sh", "-c", 'exec "$@" 5>&1', "sh"]

    plain = run(*shell, *command, stdin="input").stdout
    assert plain.startswith("input ff\n") and plain.endswith("more\n")
    assert run(*shell, *quorate(store, "lock", "door", "--", *command), stdin="input").stdout == plain


@pytest.mark.parametrize("wrapper", WRAPPERS)
def test_a_command_is_asked_to_stop_and_a_kill_is_told(store, wrapper):
    script = "trap 'echo cleans' TERM; echo begun; while :; do sleep 0.02; done"
    holder = store.start(*quorate(store, *wrapper, "--grace", "1s", "--", "sh", "-c", script))
    holder.says("begun")

    holder.process.terminate()
    assert "cleans" in holder.says("sh was killed 1s after SIGTERM")


@pytest.mark.parametrize("wrapper", WRAPPERS)
def test_nohup_protects_the_wrapper_and_its_command(store, wrapper):
    script = 'kill -HUP $$ $PPID "$WRAPPER"; grep SigIgn "/proc/$WRAPPER/status"'
    done = run("nohup", "sh", "-c", 'WRAPPER=$$ exec "$@"', "sh", *quorate(store, *wrapper, "--", "sh", "-c", script))
    assert int(done.stdout.split()[1], 16) & 1


def test_without_nohup_a_hangup_ends_the_command(store):
    for target in ("$PPID", "$WRAPPER"):
        lock = quorate(store, "lock", "door", "--", "sh", "-c", f"sleep 600 & kill -HUP {target}; wait")
        refused(1, "interrupted", "env", "--default-signal=HUP", "sh", "-c", 'WRAPPER=$$ exec "$@"', "sh", *lock)


def test_a_key_in_the_way_is_named_and_a_wait_can_be_limited(store):
    store.etcdctl("put", "app/color", "green")
    refused(
        1,
        "app was not acquired within 1s: app/color holds it",
        *quorate(store, "lock", "app", "--wait", "1s", "--", "true"),
    )
    refused(1, "nobody leads app: the key app/color", *quorate(store, "election", "leader", "app"))
    assert contenders(store, "app") == ["app/color"]

    waiter = store.start(*quorate(store, "lock", "app", "--", "true"))
    waiter.says("app/color is not a contender")
    store.etcdctl("del", "app/color")
    assert waiter.process.wait(SOON) == 0


def test_those_who_hold_nothing_outlast_an_outage(store):
    def start(line):
        return store.start(*quorate(store, "--timeout", "2s", *line.split()))

    store.etcdctl("put", "door/closed", "yes")
    run(*quorate(store, "config", "set", "color", "before"))
    locks = [start(f"lock door --ttl {ttl} -- true") for ttl in ("2s", "1h")]
    watches = [
        start("config watch --after 0"),
        start("kv watch door/closed --revision 1"),
        start("election observe door"),
    ]
    for watch, first in zip(watches, ["before", "put", "nobody leads"], strict=True):
        watch.says(first)
    wait_until("both contenders", lambda: len(contenders(store, "door")) == 3)

    store.first.running.kill()
    refused(3, "no master", *quorate(store, "--timeout", "1s", "lock", "door"))
    for waiter in locks + watches:
        waiter.says("still waiting")
    store.cluster.start(store.first).says(READY)

    store.etcdctl("del", "door/closed")
    assert [lock.process.wait(SOON) for lock in locks] == [0, 0]
    run(*quorate(store, "config", "set", "color", "after"))
    start("election campaign door winner")
    for watch, later in zip(watches, ["after", "delete", "winner"], strict=True):
        assert watch.says(later).count(later) == 1


def test_a_waiter_whose_lease_has_ended_queues_again(store):
    store.etcdctl("put", "door/closed", "yes")
    waiter = store.start(*quorate(store, "lock", "door", "--", "true"))
    key = wait_until("its key", lambda: set(contenders(store, "door")) - {"door/closed"}).pop()

    store.etcdctl("lease", "revoke", key.removeprefix("door/"))
    store.etcdctl("del", "door/closed")
    assert waiter.process.wait(SOON) == 0, waiter.output()
