"""A command that starts something succeeds only if it runs. An error names the cause, the state and the next step."""

import json
import pathlib
import signal

import pytest
from fleet import has
from members import PORTS, run
from migration import copied, grow, started

MODES = ["all", "full", "incremental"]
LOADS = ["all", "full"]
# The fault, the modes that it affects, and what the error says.
FAULTS = [
    ("source port", MODES, "refused"),
    ("target port", MODES, "refused"),
    ("source password", MODES, "Access denied"),
    ("target password", MODES, "Access denied"),
    ("source without SELECT", LOADS, "SELECT"),
    ("source without REPLICATION SLAVE", ["incremental"], "denied"),
    ("target without CREATE", MODES, "denied"),
    ("target without INSERT", LOADS, "INSERT command denied"),
    ("target rows", LOADS, "has rows in the target"),
    ("mistyped schema", LOADS, "takes no schema"),
]


def fails(cluster, line, *texts, stdin=""):
    done = run(*cluster.words, *line.split(), stdin=stdin, check=False)
    assert (done.returncode, done.stdout) == (1, ""), done
    has(done.stderr, *texts)
    return done.stderr


def limited(db, *grants):
    db("SET sql_log_bin = 0; CREATE OR REPLACE USER weak IDENTIFIED BY 'secret'")
    db("SET sql_log_bin = 0;" + "".join(f"GRANT {grant} TO weak;" for grant in grants))
    return {"user": "weak"}


def prepare(copy, mode, fault=""):
    """Updates the source and writes the task file, with at most one fault."""
    source, target, keys = {}, {}, {}
    match fault.split(maxsplit=1):
        case [side, "port"]:
            (source if side == "source" else target)["port"] = next(PORTS)
        case [side, "password"]:
            (source if side == "source" else target)["password"] = "wrong"
        case [_, "without SELECT"]:
            source = limited(copy.source, "REPLICATION CLIENT, REPLICATION SLAVE ON *.*")
        case [_, "without REPLICATION SLAVE"]:
            source = limited(copy.source, "SELECT, REPLICATION CLIENT ON *.*")
        case [_, "without CREATE"]:
            target = limited(copy.target, "SELECT ON *.*")
        case [_, "without INSERT"]:
            target = limited(copy.target, "ALL ON dm_meta.*", "SELECT, CREATE ON s.*")
        case [_, "rows"]:
            copy.target("CREATE DATABASE s; CREATE TABLE s.t (id INT PRIMARY KEY, v TEXT); INSERT s.t VALUES (8, '')")
        case [_, "schema"]:
            keys = {"block_allow_list": {"own": {"do-dbs": ["typo"]}}}

    copy.cluster("source update -", json.dumps({"source-id": "db", "from": copy.source.login(**source)}))
    copy.write(task_mode=mode, target_database=copy.target.login(**target), **keys)


@pytest.mark.stage("mariadb")
@pytest.mark.parametrize(("fault", "mode", "said"), [(f, mode, said) for f, modes, said in FAULTS for mode in modes])
def test_a_task_that_cannot_run_does_not_start(copy, fault, mode, said):
    prepare(copy, mode, fault)
    fails(
        copy.cluster, "task start s.json --timeout 30s", "task s on db is paused", said, "task resume s", "task stop s"
    )
    assert copy.status()["expected"] == "Running"


@pytest.mark.stage("mariadb")
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("fault", ["source password", "target port"])
def test_a_resume_fails_until_the_cause_is_fixed(copy, fault, mode):
    prepare(copy, mode, fault)
    has(copy.cluster("task start s.json --no-wait"), "task s on db is started")
    copy.error("dm@127.0.0.1")
    fails(copy.cluster, "task resume s --timeout 30s", "is paused by an error: dm@127.0.0.1")

    copy.cluster("task pause s")
    prepare(copy, mode)
    copy.cluster("task update s.json")
    has(copy.cluster("task resume s --timeout 30s"), "task s on db is resumed")
    status = copy.status()
    assert (status["stage"], status["error"]) == ("Finished" if mode == "full" else "Running", "")


@pytest.mark.stage("mariadb")
@pytest.mark.parametrize("fault", ["source password", "target password"])
def test_an_update_that_breaks_a_running_task_fails_its_resume(copy, fault):
    prepare(copy, "all")
    copy.start()
    copy.catch_up()

    copy.cluster("task pause s")
    prepare(copy, "all", fault)
    copy.cluster("task update s.json")
    fails(copy.cluster, "task resume s --timeout 30s", "Access denied")


@pytest.mark.stage("mariadb")
def test_a_replacement_that_the_target_rejects_fails(copy):
    prepare(copy, "all")
    copy.start()
    copy.catch_up()
    copy.target("DELETE FROM s.t")
    copy.source("DELETE FROM s.t WHERE id = 1; DELETE FROM s.t WHERE id = 2")
    copy.error("`id`=1")

    replace = (*copy.cluster.words, "task", "replace", "s", "--file", "s.json")
    rejected = run(*replace, "DELETE FROM s.typo", check=False)
    assert (rejected.returncode, rejected.stdout) == (1, "")
    has(rejected.stderr, "typo", "is still at")

    # The next transaction fails too, but this one is replaced.
    has(run(*replace, "DELETE FROM s.t").stderr, "paused again", "`id`=2")


@pytest.mark.stage("mariadb")
@pytest.mark.parametrize("held_row", [1, 3])
def test_a_start_does_not_wait_for_the_whole_load(copy, held_row):
    prepare(copy, "all")
    copy.write({"mydumper": {"statement-size": 1}, "loader": {"pool-size": 1}})
    copy.target("CREATE DATABASE s; CREATE TABLE s.t (id INT PRIMARY KEY, v TEXT)")

    with copy.target.repeating(f"SET autocommit = 0; REPLACE s.t VALUES ({held_row}, ''); DO SLEEP(0.1)"):
        done = run(*copy.cluster.words, "task", "start", "s.json")
        assert done.stdout == "task s on db is started\n"
        assert ("still preparing" in done.stderr) == (held_row == 1)
        assert copy.status()["unit"] == "load"
    copy.assert_equal()


def task(name, *sources, **keys):
    return json.dumps({"name": name, "sources": sources, "target": name, **keys})


@pytest.mark.parametrize("mode", MODES)
def test_the_source_that_fails_is_named_and_the_others_run(mode):
    with started() as cluster:
        for name in "good", "bad", "later":
            cluster.worker(f"of-{name}")
            cluster.source(name)
            grow(name)
        pathlib.Path("bad.log").rename("away")

        texts = ("task t on bad is paused", "No such file", "Running normally: task t on good")
        fails(cluster, "task start -", *texts, stdin=task("t", "good", "bad", task_mode=mode))
        copied("t", "good")
        assert "is started" in cluster.task("t", "good", "bad", "later", task_mode=mode)

        pathlib.Path("away").rename("bad.log")
        cluster("task resume t")
        copied("t", "bad")


def test_a_task_that_fails_does_not_hold_up_the_next_in_its_file():
    with started() as cluster:
        cluster.worker("w")
        cluster.source("s")
        pathlib.Path("first").touch()

        file = f"---\n{task('first', 's')}\n---\n{task('second', 's')}\n"
        done = run(*cluster.words, "task", "start", "-", stdin=file, check=False)
        assert (done.returncode, done.stdout) == (1, "task second on s is started\n")
        has(done.stderr, "task first on s is paused")


@pytest.mark.parametrize("workers", ["", "w"])
def test_a_relay_that_cannot_read_does_not_start(workers):
    with started() as cluster:
        cluster.worker("w")
        cluster.source("s")
        pathlib.Path("s.log").unlink()

        for verb in "start", "resume":
            fails(cluster, f"relay {verb} -s s {workers}", "the relay of s on w", "No such file", "relay resume -s s")
        grow("s")
        for line, stage in (f"resume {workers or '-s s'}", "Running"), ("pause -s s", "Paused"):
            cluster(f"relay {line}")
            assert cluster.json("relay status")["relays"][0]["stage"] == stage


@pytest.mark.stage("extended")
def test_nothing_succeeds_while_the_worker_does_not_respond():
    with started() as cluster:
        worker = cluster.worker("w", lease="5m")
        cluster.source("s", enable_relay=True)
        cluster.task("runs", "s")
        cluster.task("rests", "s")
        cluster("task pause rests")
        worker.process.send_signal(signal.SIGSTOP)

        for line, said in [
            ("task start -", "task new on s has not started"),
            ("task resume rests", "task rests on s has not started"),
            ("task pause runs", "has not paused yet"),
            ("relay pause -s s", "has not paused yet"),
            ("source disable s", "has not paused yet"),
        ]:
            fails(cluster, f"--timeout 2s {line}", said, "status", stdin=task("new", "s"))


def test_what_is_not_checked_or_not_found_is_said_on_stderr():
    with started() as cluster:
        server = json.dumps({"source-id": "db", "from": {"host": "127.0.0.1", "port": next(PORTS), "user": "u"}})

        for line, stdin, code, said in [
            ("task list", "", 0, "quorate job show"),
            *(
                (f"task {verb} web", "", 1, "quorate job show")
                for verb in ("status", "pause", "resume", "stop", "skip")
            ),
            ("source create -", server, 0, "--connect"),
            ("task start -", task("t", "db"), 0, "will not run until it has a worker"),
            ("task resume t", "", 0, "will not run until it has a worker"),
            ("relay start -s db", "", 0, "will not run until it has a worker"),
        ]:
            done = run(*cluster.words, *line.split(), stdin=stdin, check=False)
            assert done.returncode == code and said in done.stderr and said not in done.stdout, done

        assert "quorate job" not in fails(cluster, "task skip t", "no error has paused")
