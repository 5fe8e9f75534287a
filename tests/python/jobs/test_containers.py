"""Tasks with an image, under the real podman and the real docker."""

import contextlib
import functools
import http.client
import os
import pathlib
import re
import shutil
import signal

import pytest
from engines import CREATE_FLAGS, Engine, processes
from fleet import has, reload, started
from members import run, wait_until
from programs import PROGRAM
from test_users import EXECUTOR, RANGE, as_the_unit

pytestmark = pytest.mark.stage("containers")

# In seconds: an executor's lease, and how much longer the masters wait.
LEASE = 5
GRACE = 2
ONCE = {"max_failures": 1}
SLEEPER = ("sleep", "86400")
only_docker = pytest.mark.parametrize("engine", ["docker"], indirect=True)


@pytest.fixture(scope="module", params=["docker", "podman"])
def engine(request):
    with Engine(request.param) as engine:
        yield engine


@pytest.fixture
def bare(engine):
    """A cluster without executors. No container may outlive it."""
    with started() as fleet:
        yield fleet
        for running in reversed(fleet.processes[1:]):
            running.process.terminate()
            running.process.wait()
    engine.until_empty()


@pytest.fixture
def fleet(bare, engine):
    bare.executor = start_executor(bare, engine)
    return bare


def start_executor(fleet, engine, *flags, name="a"):
    return fleet.agent(name, "--containers", engine.name, *flags, environment=engine.environment)


def show(executor):
    """The command that shows a running executor."""
    return "executor show " + re.findall(r"registered executor=(\d+)", executor.output())[-1]


def start_sleepers(fleet, engine, **job):
    """Starts a task of two processes, one of which is in a session of its own."""
    command = f"setsid {' '.join(SLEEPER)} & exec {' '.join(SLEEPER)}"
    fleet.apply("", id="sleepers", image=engine.image, command=command, retry=ONCE, stop_timeout="1s", **job)
    fleet.until("job show sleepers", " online ")
    wait_until("both processes run", lambda: len(processes(*SLEEPER)) == 2)


def until_dead(seconds):
    wait_until("the container's processes end", lambda: not processes(*SLEEPER), seconds)


def the_guard():
    (guard,) = processes("executor:", "task-guard")
    return guard


@contextlib.contextmanager
def frozen(running):
    running.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        running.process.send_signal(signal.SIGCONT)


def test_a_task_has_its_variables_files_and_secrets_and_the_engine_has_none(fleet, engine):
    has(fleet(show(fleet.executor)), f"it runs containers with {engine.name}\n")
    fleet("kv put word 'hush'#hush")

    names = ["CONTAINERS_CONF", "DOCKER_HOST", "LD_PRELOAD", "QUORATE_GUARD_CGROUP"]
    script = "#!/bin/sh\nid -u; env; echo file $(cat /quorate/keys/word) >&2; ! echo >/quorate/new"
    fleet.apply(
        id="inputs",
        image=engine.image,
        command=["/quorate/run"],
        environment={**dict.fromkeys(names, "/of-the-job"), "PATH": "/of-the-job:/bin", "TEXT": 'one,\n"two"'},
        files=[{"path": "run", "content": script, "executable": True}],
        secrets=[{"variable": "WORD", "key": "word"}, {"path": "keys/word", "key": "word"}],
    )

    said = fleet("job logs inputs")
    has(said, "1234\n", "WORD='hush'#hush\n", "file 'hush'#hush\n", 'TEXT=one,\n"two"\n', "QUORATE_JOB=inputs")
    has(said, "Read-only", *(f"{name}=/of-the-job" for name in names))
    assert not re.findall("hush|of-the-job", (engine.place / "calls").read_text())
    assert not engine.containers()
    wait_until("its files are removed", lambda: not os.listdir("a/containers"))


def test_command_and_entrypoint_replace_those_of_the_image(fleet, engine):
    image = engine.registry.publish("echo", Entrypoint=["echo", "entry"], Cmd=["own"])
    jobs = {
        "entry own": {},
        "entry --privileged": {"command": ["--privileged"]},
        "": {"entrypoint": ["echo"]},
        "other word": {"entrypoint": ["echo", "other"], "command": ["word"]},
        "2": {"command": "echo $((1 + 1))"},
        "alone": {"entrypoint": [], "command": ["echo", "alone"]},
    }
    for number, (said, job) in enumerate(jobs.items()):
        fleet.apply(id=f"j{number}", image=image, **job)
        assert fleet(f"job logs j{number}").strip() == said


def test_each_step_runs_in_its_own_image_or_in_none(fleet, engine):
    own = engine.registry.publish("step", Env=["PATH=/bin", "FROM=step"], Entrypoint=["env", "THROUGH=entry"])
    command = "echo $FROM $THROUGH $(id -u)"
    steps = [
        {"name": "own", "image": own, "command": ["sh", "-c", command]},
        {"name": "direct", "image": own, "entrypoint": [], "pull": "always", "command": ["sh", "-c", command]},
        {"name": "large", "image": own, "shared_memory": "128MiB", "command": "df -m /dev/shm | grep -ow 128 | uniq"},
        {"name": "other", "command": command},
    ]
    expected = {"own": "step entry 1234", "direct": "step 1234", "large": "128"}

    for name, job, other in (("inside", {"image": engine.image}, "1234"), ("outside", {}, "0")):
        fleet.apply(id=name, steps=steps, **job)
        said = {step["name"]: fleet(f"job logs {name}.{step['name']}").strip() for step in steps}
        assert said == expected | {"other": other}


def test_a_version_is_pinned_to_the_index_of_a_multi_architecture_image(fleet, engine):
    image = f"{engine.registry.address}/box:all"
    service = {"type": "service", "image": image, "pull": "always", "command": SLEEPER, "stop_timeout": "1ms"}

    def digest_of_a_new_task(job):
        fleet(f"job scale {job} 2 --watch")
        fleet(f"job scale {job} 1 --watch")
        return re.findall(r"\S+/box:\S+", (engine.place / "calls").read_text())[-1].partition("@")[2]

    # The second time, the tag has moved to another index with the same image for this machine.
    for revision in (1, 2):
        index = engine.registry.publish_for_all("all", revision)
        fleet.apply(id=f"all-{revision}", update={"healthy_for": "50ms"}, **service)
        # The executor reports the digest in a later heartbeat.
        assert (
            wait_until("the version is pinned", functools.partial(digest_of_a_new_task, f"all-{revision}"), 20) == index
        )


def test_the_last_output_is_kept(fleet, engine):
    fleet.apply(id="much", image=engine.image, command=["seq", "100000"])
    assert fleet("job logs much").split() == [str(number) for number in range(1, 100_001)]


def test_failures_of_the_job_name_their_cause(fleet, engine):
    run(*fleet.words, "kv", "put", "lines", "one\ntwo")
    missing = f"{engine.registry.address}/box:missing"
    greedy = {"command": "dd if=/dev/zero of=/dev/null bs=200M count=1; exit 1", "resources": {"memory": "32MiB"}}
    jobs = {
        "code 125": {"command": "echo no space left on device; exit 125"},
        "code 137": {"command": "exit 137", "resources": {"memory": "32MiB"}},
        "executable file not found": {"command": ["nothing"]},
        "unable to find user": {"image": engine.registry.publish("stranger", User="stranger")},
        "manifest unknown": {"image": missing},
        "pull is never": {"image": missing, "pull": "never"},
        "secret LINES: in a container": {"secrets": [{"variable": "LINES", "key": "lines"}]},
        "killed for memory: it needs more than its 32MiB": greedy,
    }
    for number, (cause, job) in enumerate(jobs.items()):
        has(
            fleet.apply(code=1, id=f"j{number}", retry=ONCE, **{"image": engine.image, "command": "true", **job}), cause
        )


def test_a_failure_of_the_machine_does_not_count_against_the_job(fleet, engine):
    with engine.marked("fail-create", "Error: mkdir: no space left on device"):
        fleet.apply("", id="patient", image=engine.image, command="true", retry=ONCE)
        fleet.until(show(fleet.executor), f"{engine.name} create: mkdir: no space left on device")
    fleet.until("job list", "finished")


def test_a_trial_decides_whose_fault_an_unknown_error_is(fleet, engine):
    job = {"image": engine.image, "command": "true", "retry": ONCE}
    with engine.marked("fail-start", "Error: something new"):
        has(fleet.apply(code=1, id="guilty", **job), "start: something new")

    with engine.marked("fail-run", "Error: something new"), engine.marked("fail-start", "Error: something new"):
        fleet.apply("", id="innocent", **job)
        fleet.until(show(fleet.executor), "start: something new")


def test_processors_are_limited_or_the_executor_says_that_they_are_not(fleet, engine):
    command = "cd /sys/fs/cgroup; cat cpu.max 2>/dev/null || cat cpu/cpu.cfs_quota_us"
    fleet.apply(id="quota", image=engine.image, command=command, resources={"cpu": 0.5})
    assert fleet("job logs quota").split()[0] == "50000"

    lenient = start_executor(fleet, engine, "--cgroup", "off", name="b")
    has(fleet(show(lenient)), "counted there, but not enforced: cpu, memory")


@pytest.mark.parametrize("health", [{"http": "/page"}, {"port": "http"}, {"command": "test -e /quorate/page"}])
def test_a_service_is_healthy_and_reached_at_its_port(fleet, engine, health):
    fleet.apply(
        id="web",
        type="service",
        image=engine.image,
        command="httpd -f -p $PORT -h /quorate",
        files=[{"path": "page", "content": "hello"}],
        ports={"http": {"host": "any", "container": 8080}},
        health=health,
        update={"healthy_for": "100ms"},
        stop_timeout="100ms",
    )

    (address,) = re.findall(r"127.0.0.1:\d+", fleet("kv get /_services/web/http/0"))
    with contextlib.closing(http.client.HTTPConnection(address, timeout=10)) as connection:
        connection.request("GET", "/page")
        assert connection.getresponse().read() == b"hello"


def test_checks_fail_by_what_is_in_the_container(fleet, engine):
    job = {"image": engine.image, "command": "httpd -f -p 127.0.0.1:$PORT", "ports": ["http"], "retry": ONCE}
    checks = {
        "nothing in the container listens": {},
        "exit code 3 1234": {"command": "id -u; exit 3", "timeout": "20s"},
        "4 earlier checks have not ended": {"command": "sleep 600", "timeout": "100ms", "interval": "100ms"},
    }
    for number, (cause, check) in enumerate(checks.items()):
        health = {"start_within": "3s", **check}
        fleet.apply(code=1, id=f"j{number}", type="service", health=health, stop_timeout="100ms", **job)
        has(fleet(f"job events j{number}"), cause)
        assert not engine.containers()


def test_a_stop_sends_the_signal_of_the_image_and_waits(fleet, engine):
    image = engine.registry.publish("signal", StopSignal="SIGUSR1")
    command = "trap 'sleep 1; echo goodbye; exit' USR1; echo ready; sleep 600 & wait"
    fleet.apply("", id="polite", image=image, command=command, stop_timeout="1m")
    fleet.until("job logs polite", "ready")

    fleet("job cancel polite")
    fleet.until("job list", "canceled")
    has(fleet("job logs polite"), "goodbye")


def test_a_task_that_ignores_the_stop_is_dead_when_its_end_is_reported(fleet, engine):
    start_sleepers(fleet, engine)
    fleet("job cancel sleepers")
    fleet.until("job list", "canceled")
    assert not processes(*SLEEPER)


def test_pull_says_whether_a_tag_is_fetched_again(fleet, engine):
    for version, (pull, said) in enumerate([("missing", "0"), ("missing", "0"), ("never", "0"), ("always", "3")]):
        image = engine.registry.publish("moving", Cmd=["echo", str(version)])
        fleet.apply(id=f"j{version}", image=image, pull=pull)
        assert fleet(f"job logs j{version}").strip() == said


def test_a_change_pulls_before_it_stops_and_a_version_keeps_its_image(fleet, engine):
    def publish(seconds):
        return engine.registry.publish("kept", Cmd=["sleep", seconds])

    job = {"id": "web", "type": "service", "pull": "always", "stop_timeout": "100ms", "update": {"healthy_for": "2s"}}
    image = publish("7001")
    fleet.apply(**job, image=image)
    (first,) = processes("sleep", "7001")

    fleet.apply(code=1, **job, image=f"{image}-missing")
    has(fleet("job events web"), "manifest unknown")
    assert processes("sleep", "7001") == [first]

    publish("7002")
    with engine.marked("hold-pull"):
        fleet.apply("", **job, image=image, environment={"VERSION": "2"})
        engine.until_held("pull")
        has(fleet("job show web"), "health: healthy")
        assert processes("sleep", "7001") == [first]
    wait_until("the new image runs", lambda: processes("sleep", "7002"))

    fleet("job rollback web")
    wait_until("the old image runs", lambda: processes("sleep", "7001"))


def test_a_container_outlives_the_restart_of_its_executor(fleet, engine):
    start_sleepers(fleet, engine, type="service", health={"command": "echo checked >/proc/1/fd/1", "timeout": "20s"})
    before = processes(*SLEEPER)

    reload(fleet.executor)
    fleet.until("job logs sleepers", fleet("job logs sleepers") + "checked")
    (task,) = wait_until("a measurement", lambda: fleet.json("job show sleepers").get("usage"))
    assert task["used"]["memory_bytes"] > 0
    assert processes(*SLEEPER) == before

    fleet("job cancel sleepers")
    fleet.until("job list", "canceled")
    assert not processes(*SLEEPER)


def test_a_container_has_its_shared_memory_and_its_address_and_no_proxy_of_the_executor(bare, engine):
    (engine.place / "client").mkdir(exist_ok=True)
    variables = (*engine.environment, f"DOCKER_CONFIG={engine.place}/client")

    with engine.marked("client/config.json", '{"proxies": {"default": {"httpProxy": "http://me:hush@127.0.0.1:1"}}}'):
        bare.agent("a", "--containers", engine.name, environment=variables)
        ports = {"http": {"host": 8712, "container": 80}}
        bare.apply(id="look", image=engine.image, command="df -m /dev/shm; env", shared_memory="200MiB", ports=ports)

    said = bare("job logs look")
    has(said, " 200 ", "QUORATE_HOST=127.0.0.1\n", "QUORATE_HOST_PORT_HTTP=8712\n")
    assert "hush" not in said


def test_a_slow_pull_holds_up_nothing_and_is_not_part_of_the_start(fleet, engine):
    job = {"image": engine.registry.publish("slow"), "command": "sleep 600", "retry": ONCE, "stop_timeout": "100ms"}
    fleet.apply("", id="unwanted", tasks=5, **job)
    wait_until("the pull begins", engine.registry.is_waited_for.is_set)

    # Only the second check passes, so `start_within` must not have passed at the first.
    health = {"command": "! mkdir /dev/shm/checked", "start_within": "4s"}
    fleet.apply("", id="wanted", type="service", health=health, **job)
    fleet.apply(id="other", image=engine.image, command="sleep 4")

    fleet("job cancel unwanted --force-after 5m")
    fleet.until("job list", "canceled")
    engine.registry.gate.set()
    fleet.until("job show wanted", " online ")
    assert len(engine.containers()) == 1


@pytest.mark.parametrize("victim", ["executor", "guard"])
def test_the_container_dies_with_its_keeper_while_the_engine_hangs(fleet, engine, victim):
    start_sleepers(fleet, engine)
    with engine.marked("hold-all"):
        os.kill(the_guard() if victim == "guard" else fleet.executor.process.pid, signal.SIGKILL)
        until_dead(GRACE)
    engine.until_empty()


@pytest.mark.parametrize("victim", ["executor", "master"])
def test_the_container_dies_with_the_lease_while_the_engine_hangs(fleet, engine, victim):
    start_sleepers(fleet, engine)
    with frozen(fleet.executor if victim == "executor" else fleet.masters[0].running):
        with engine.marked("hold-all"):
            until_dead(LEASE + GRACE)
        engine.until_empty()


@only_docker
def test_the_container_dies_while_the_daemon_is_frozen(fleet, engine):
    start_sleepers(fleet, engine)
    with frozen(engine.daemon):
        fleet.executor.kill()
        until_dead(GRACE)


def test_the_container_dies_with_the_command_that_is_attached_to_it(fleet, engine):
    start_sleepers(fleet, engine)
    (attached,) = processes(shutil.which(engine.name))
    os.kill(attached, signal.SIGKILL)

    fleet.until("job list", "failed")
    assert not processes(*SLEEPER)


def test_a_task_keeps_its_exit_code_if_the_attached_command_hangs(fleet, engine):
    fleet.apply("", id="done", image=engine.image, command=f"{' '.join(SLEEPER)}; exit 0", retry=ONCE)
    fleet.until("job show done", " online ")
    (task,) = wait_until("the task runs", lambda: processes(*SLEEPER))
    (attached,) = processes(shutil.which(engine.name))

    os.kill(attached, signal.SIGSTOP)
    os.kill(task, signal.SIGKILL)
    fleet.until("job list", "finished")


def test_a_container_dies_whose_process_the_engine_has_not_named(fleet, engine):
    with engine.marked("hold-inspect"), engine.marked("hold-rm"):
        fleet.apply("", id="early", image=engine.image, command=SLEEPER)
        wait_until("the task runs", lambda: processes(*SLEEPER))
        fleet.executor.kill()
        until_dead(GRACE)


def test_a_start_that_comes_after_the_kill_fails(fleet, engine):
    with engine.marked("hold-start"):
        fleet.apply("", id="late", image=engine.image, command=SLEEPER)
        engine.until_held("start")
        fleet.executor.kill()
        wait_until("the guard acts", lambda: list(pathlib.Path("a/containers").glob("*/withdrawn")), GRACE)

        has(engine("start", *engine.containers(), check=False).stderr, "/files")
        assert not processes(*SLEEPER)


def test_a_container_that_is_created_after_its_cancel_is_removed(fleet, engine):
    with engine.marked("hold-rm"):
        with engine.marked("hold-create"):
            fleet.apply("", id="late", image=engine.image, command=SLEEPER)
            engine.until_held("create")
            fleet("job cancel late --force-after 5m")
            fleet.until("job list", "canceled")

        engine.until_held("rm")
        assert engine.containers()
        assert not processes(*SLEEPER)
    engine.until_empty()


def test_the_next_start_removes_only_the_executors_own_leftovers(fleet, engine):
    start_sleepers(fleet, engine)
    engine("create", *CREATE_FLAGS.split(), "--name=foreign", engine.image, "true")
    with frozen(fleet.executor):
        os.kill(the_guard(), signal.SIGKILL)
        fleet.executor.kill()
    fleet("job cancel sleepers")

    start_executor(fleet, engine, name="b")
    assert processes(*SLEEPER)

    start_executor(fleet, engine)
    assert not processes(*SLEEPER)
    assert engine.containers() == ["foreign"]
    engine("rm", "foreign")


def test_with_task_users_a_container_and_a_process_are_kept_apart(bare, engine):
    bare.place.chmod(0o755)
    for folder in ("a", "secrets", "secrets/payroll"):
        (bare.place / folder).mkdir(0o700)
        os.chown(folder, EXECUTOR, EXECUTOR)
    (bare.place / "secrets/payroll/word").write_text("hush")
    bare("project set payroll")

    # As the drop-ins say: podman needs root, and docker only the capabilities of task-users.conf.
    words = [*(as_the_unit() if engine.name == "docker" else []), shutil.copy(PROGRAM, bare.place), *bare.words[1:]]
    flags = ["--containers", engine.name, "--task-users", RANGE, "--secrets-dir", "secrets", "--slots", 8]
    executor = bare.start("env", *engine.environment, *words, "agent", "--data-dir", "a", *flags)
    executor.says("registered")

    secrets = [{"path": "word", "file": "payroll/word"}]
    said = bare.apply(code=1, id="other", image=engine.image, command="true", secrets=secrets, retry=ONCE)
    has(said, "only for the project payroll")

    start_sleepers(bare, engine, project="payroll", secrets=secrets)
    (file,) = bare.place.glob("a/containers/*/files/word")
    bare.apply(id="process", command=f"! cat {file} /proc/{processes(*SLEEPER)[0]}/root/quorate/word")
    assert bare("job logs process").count("Permission denied") == 2

    with engine.marked("hold-all"):
        executor.kill()
        until_dead(GRACE)


@pytest.mark.parametrize("flags", [["--check"], []])
def test_an_engine_that_does_not_work_is_refused(bare, engine, flags):
    def refusal(environment, directory="a"):
        words = [*bare.words, "agent", "--data-dir", directory, "--containers", engine.name, *flags]
        done = run("env", *environment, *words, check=False)
        assert done.returncode == 1
        return done.stderr

    has(refusal(["PATH=/nowhere"]), f"containers: {engine.name}", "cannot be run")
    has(refusal(engine.environment, "a,b"), "choose a data_dir")
    with engine.marked("fail-info", "Error: its storage is broken"):
        has(refusal(engine.environment), "info: its storage is broken")
    with engine.marked("fail-run", "Error: its runtime is broken"):
        has(refusal(engine.environment), "run: its runtime is broken")


@only_docker
def test_docker_is_refused_without_a_daemon_whose_containers_can_be_killed(bare, engine):
    def refusal(address, *words):
        check = [PROGRAM, "agent", "--check", "--data-dir", "a", "--containers", "docker"]
        return run("env", f"DOCKER_HOST={address}", *words, *check, check=False).stderr

    has(refusal(f"unix://{bare.place}/none"), "Cannot connect")
    has(refusal(f"tcp://{engine.registry.address}"), "must be on this machine")
    has(refusal(f"unix://{engine.place}/socket", "setpriv", "--bounding-set=-kill"), "CAP_KILL")


def test_dev_offers_containers(bare, engine):
    dev = bare.start("env", *engine.environment, PROGRAM, "dev", "--containers", engine.name)
    (endpoints,) = re.findall(r"QUORATE_ENDPOINTS=(\S+)", dev.says("Ctrl-C"))
    bare.words = (PROGRAM, "--endpoints", endpoints)
    bare.apply(id="hello", image=engine.image, command="true")


@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGUSR1])
def test_a_container_with_disconnect_survives_the_end_of_its_executor(fleet, engine, how):
    check = {"command": "cat /quorate/word >/proc/1/fd/1", "timeout": "20s"}
    job = {"files": [{"path": "word", "content": "checked"}], "disconnect": {"replace_after": "1h"}}
    start_sleepers(fleet, engine, type="service", health=check, **job)
    before = processes(*SLEEPER)

    fleet.executor.process.send_signal(how)
    fleet.executor.process.wait()
    start_executor(fleet, engine)
    fleet.until("job logs sleepers", fleet("job logs sleepers") + "checked")
    assert processes(*SLEEPER) == before

    fleet("job cancel sleepers --watch")
    assert not processes(*SLEEPER)


def test_a_container_keeps_its_volumes(fleet, engine):
    command = "echo row >>/var/db/rows; cat $VOLUME_DATA/rows; mkdir -p -m 700 $VOLUME_DATA/own; touch /var/db/own/file"
    for rows in (1, 2):
        fleet.apply(id="db", image=engine.image, command=command, volumes={"data": "/var/db"}, retry=ONCE)
        assert fleet("job logs db") == "row\n" * rows
        fleet("job delete db")

    assert os.stat("a/volumes/db/0").st_mode & 0o077 == 0
    fleet("volume delete db/0/data")
    assert not os.listdir("a/volumes")
