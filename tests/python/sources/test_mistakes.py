"""Bad input, and targets that are not as they were left."""

import json
import os
import pathlib
import shutil

from fleet import has
from members import b64, run
from migration import copied, grow, read, started
from programs import PROGRAM

PASSWORD = "hunter2-of-the-server"


def test_each_mistake_of_a_file_is_named_with_its_line() -> None:
    server = f"source-id: a\nfrom:\n  user: u\n  password: {PASSWORD}\n"
    for text, *words in [
        ("source-id: a\nkind: file\nfrom:\n  host: db", "line 4: from.host: there is no such key"),
        ("source-id: a\nkind: postgres", "line 2: kind", "file or mysql"),
        ("source-id: a\nkind: file\nfrom:\n  path: ../etc/passwd", "line 4: from.path", "relative"),
        ("source-id: a/b\nkind: file\nfrom: {path: x}", "line 1: source_id", "1 to 32"),
        (server + "  host: db\n  port: 70000", "line 6: from.port"),
        (server + f"  host: mysql://u:{PASSWORD}@db", "line 5: from.host is no host"),
        (server + "  host: db\nflavor: oracle", "line 6: flavor", "mysql or mariadb"),
        (server + "  host: db\nenable-realy: true", "is it `enable_relay`?"),
        (f'source-id = "a"\n[from]\npassword = {PASSWORD}', "line 3"),
    ]:
        done = run(PROGRAM, "source", "check", "-", stdin=text, check=False)
        assert done.returncode == 2 and PASSWORD not in done.stderr, done
        has(done.stderr, *words)


def test_what_cannot_be_done_changes_nothing_and_says_why() -> None:
    with started() as cluster:
        cluster.worker("w")
        cluster.source("s")
        cluster.task("t", "s")
        cluster.row("task status", stage="Running")
        before = cluster("kv list /_frame/s") + cluster("worker list")
        mysql = json.dumps({"source-id": "s", "from": {"host": "localhost", "user": "u"}})
        has(cluster.source("s", code=1), "source s exists")
        has(cluster.source("other", "--worker w", code=1), "worker w is bound to source s")
        has(cluster("source update -", mysql, code=1), "is of the kind file")
        has(cluster("source delete s", code=1), "has the task t")
        has(cluster("source transfer s nobody", code=1), "worker nobody: there is none")
        has(cluster("worker remove w", code=1), "is online")
        has(cluster.task("t", "s", code=1), "task t exists")
        has(cluster.task("u", "s", "none", code=1), "source none: there is none")
        has(cluster.task("u", "s", target="t", code=1), "task t on s writes there")
        has(cluster.task("u", "s", target="/tmp", code=2), "relative")
        has(cluster("task stop", code=2), "no subtasks are selected")
        has(cluster("level hold 6", code=1), "source s needs feature level 7")
        assert cluster.json("task resume t") == {"changed": False, "notes": ["task t on s is Running already: nothing is done"]}
        has(cluster("relay pause -s s"), "is not there: nothing is done")
        has(cluster("worker run --name x --shared-dir . --data-dir w", code=2), "another worker uses it")
        has(cluster("worker run --name x/y --shared-dir . --data-dir x", code=1), 'name is "x/y"')
        cluster.start(*cluster.words, *"worker run --name w --shared-dir . --data-dir twin".split()).says("is online in another process")
        assert cluster("kv list /_frame/s") + cluster("worker list") == before


def test_a_target_that_is_gone_or_not_ours_pauses_its_task() -> None:
    with started() as cluster:
        cluster.worker("w")
        cluster.source("s")
        grow("s")
        os.mkdir("theirs")
        pathlib.Path("theirs/s").touch()
        has(cluster.task("theirs", "s", code=1), "no task has written it")
        cluster.row("task status theirs", stage="Paused", error="no task has written it")
        assert os.listdir("theirs") == ["s"] and read("theirs/s") == b""
        cluster.task("t", "s")
        cluster.row("task status t", position=str(len(read("s.log"))))
        shutil.move("t", "away")
        grow("s")
        cluster.row("task status t", expected="Running", stage="Paused", error="is gone")
        # Another worker knows nothing of it, and must not begin from nothing either.
        cluster.worker("other")
        cluster("source transfer s other")
        cluster.row("task status t", worker="other", stage="Paused", error="is gone")
        shutil.move("away", "t")
        cluster("task resume t")
        copied("t", "s")
        os.truncate("s.log", 10)
        cluster.row("task status t", stage="Paused", error="a source may only grow")
        cluster("task stop -s s")
        cluster("source update -", json.dumps({"source-id": "s", "kind": "file", "from": {"path": "in/s"}}))
        has(cluster.task("in", "s", code=1), "the file of the source itself")
        os.mkdir("in")
        pathlib.Path("in/s").write_bytes(b"another file\n" * 1000)
        cluster.task("t", "s", flags="--no-wait")
        cluster.row("task status t", stage="Paused", error="go on in this one")


def test_a_target_refuses_an_older_epoch() -> None:
    with started() as cluster:
        cluster.worker("w")
        cluster.source("s")
        grow("s")
        cluster.task("t", "s")
        cluster.row("task status", position=str(len(read("s.log"))))
        checkpoint, before = json.loads(read("t/.s.checkpoint")), read("t/s")
        pathlib.Path("t/.s.checkpoint").write_text(json.dumps({**checkpoint, "epoch": checkpoint["epoch"] + 1}))
        grow("s")
        cluster.row("task status", stage="Paused", error="was written under epoch")
        assert read("t/s") == before


def test_a_password_reaches_only_the_worker() -> None:
    with started() as cluster:
        worker = cluster.worker("w")
        account = {"host": "127.0.0.1", "port": 9, "user": "u"}
        said = cluster("source create -", json.dumps({"source-id": "db", "from": {**account, "password": PASSWORD}}))
        said += cluster.task("t", "db", password=PASSWORD, code=1)
        has(said, "task t on db is paused by an error")
        cluster.row("task status", error="u@127.0.0.1:9")
        said += "".join(cluster(line) + cluster(f"-o json {line}") for line in ("source list", "task status", "kv list /_frame/"))
        said += json.dumps([cluster.http("GET", f"/api/v1/{path}?with_status=true") for path in ("sources", "tasks")])
        said += json.dumps(cluster.http("POST", "/v1/sources/list", {})) + worker.output() + cluster.masters[0].running.output()
        assert PASSWORD not in said
        assert "kvs" not in cluster.http("POST", "/v3/kv/range", {"key": b64("/_frame/~passwords/db")})
        worker.process.terminate()
        worker.process.wait()
        me = {"name": "own", "incarnation": 1}
        cluster.http("POST", "/v1/workers/register", {**me, "ttl_ms": 60_000})
        cluster.http("POST", "/api/v1/tasks/t/stop")
        for host, password in (("127.0.0.1", PASSWORD), ("localhost", "")):
            cluster("source update -", json.dumps({"source-id": "db", "flavor": "mysql", "from": {**account, "host": host}}))
            assert cluster.http("POST", "/v1/workers/heartbeat", me).get("password", "") == password
        cluster.masters[0].running.kill()
        assert PASSWORD not in cluster("wal dump --data-dir m1")
