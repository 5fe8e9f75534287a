"""A user's application on real masters: its calls, and what happens to it in failures and recoveries."""

import json

import pytest
from cluster import Cluster
from members import run, wait_until
from programs import EXAMPLES, PROGRAM

COUNTERS = EXAMPLES / "counters"
PASSWORD = "a-password"


class Counters(Cluster):
    def __init__(self, size):
        super().__init__(size, program=COUNTERS)

    def start(self):
        self.start_masters()
        self("kv", "put", "ready", "yes")

    def stop(self):
        for master in self.masters:
            master.running.kill()

    def __call__(self, *words, code=0, stdin=""):
        """Runs the plain program, which is all that a client needs."""
        done = run(PROGRAM, "--endpoints", self.endpoints, *words, check=False, stdin=stdin)
        assert done.returncode == code, done
        return done.stderr if code else done.stdout.strip()

    def post(self, route, **body):
        status, text = self.masters[0].request(f"/v2/application/{route}", json.dumps(body))
        return status, json.loads(text)


@pytest.fixture
def one():
    with Counters(1) as cluster:
        cluster.start()
        assert cluster("application", "call", '"a"') == "1"
        yield cluster


def test_the_command_line_and_the_json_routes_call_it(one):
    assert one("application", "call", "-", stdin='\ufeff"a"\r\n') == "2"
    assert one.post("call", command="a") == (200, {"reply": 3})
    assert one.post("query", query="a") == (200, {"reply": 3})
    assert one("kv", "get", "/_frame/application/counters/a") == "3"

    assert one.post("query", query="b") == (422, {"rejection": "there is no counter b"})
    assert "there is no counter b" in one("application", "query", '"b"', code=1)
    failure = json.loads(one("-o", "json", "application", "query", '"b"', code=1))
    assert failure["error"]["rejection"] == "there is no counter b"
    assert "is not JSON" in one("application", "call", "a", code=2)

    status, refusal = one.post("call", command={"a": 1})
    assert status == 400 and "expected a string" in refusal["message"]

    assert "application counters, version 1" in one("application", "status")
    assert one.masters[0].metric("quorate_application_version") == 1
    assert "with version 1 of the application counters" in run(COUNTERS, "--version").stdout


def test_it_survives_the_leader_a_backup_and_a_restore():
    with Counters(3) as old, Counters(3) as new:
        old.start()
        assert old("application", "call", '"a"') == "1"

        leader = wait_until(
            "a leader", lambda: next((it for it in old.masters if it.metric("etcd_server_is_leader")), None)
        )
        leader.running.kill()
        assert old("application", "call", '"a"') == "2"

        backup = new.place / "backup"
        assert "application counters, version 1: 1 records" in old("snapshot", "save", backup)
        assert old("application", "call", '"a"') == "3"
        old.stop()

        for master in new.masters:
            run(COUNTERS, "snapshot", "restore", backup, *new.server(master)[1:])
        new.start()
        assert new("application", "call", '"a"') == "3"


def is_turned_down(*words):
    done = run(PROGRAM, *words, check=False)
    return done.returncode != 0 and "version 1 of the application counters" in done.stderr


def test_the_plain_program_does_not_serve_its_directory(one):
    one.stop()
    assert is_turned_down(*one.server(one.masters[0]))

    one.start()
    assert one("application", "call", '"a"') == "2"


def test_only_its_own_program_recovers_it():
    with Counters(3) as cluster:
        cluster.start()
        assert cluster("application", "call", '"a"') == "1"
        survivor = cluster.masters[0]
        read = (PROGRAM, "--endpoints", survivor.client, "kv", "get", "--stale", "/_frame/application/counters/a")
        wait_until("it has the entry", lambda: run(*read, check=False).returncode == 0)
        survivor.running.process.terminate()
        survivor.running.process.wait()
        cluster.stop()

        recover = ("recover", "--data-dir", cluster.place / survivor.name, "--node", 1, "--force-new-cluster", "--yes")
        assert is_turned_down(*recover)
        run(COUNTERS, *recover)

        cluster.start_master(survivor)
        assert cluster("application", "call", '"a"') == "2"


def test_reading_and_writing_need_their_permissions(one, monkeypatch):
    for role, mode in ("reader", "read"), ("writer", "write"):
        one("role", "add", role)
        one("role", "grant", role, mode, "application")
    for user in "root", "reader", "writer":
        one("user", "add", user, "--role", user, stdin=PASSWORD)
    one("auth", "enable")

    monkeypatch.setenv("QUORATE_PASSWORD", PASSWORD)
    reader, writer = ("--user", "reader"), ("--user", "writer")
    assert one(*writer, "application", "call", '"a"') == "2"
    assert one(*reader, "application", "query", '"a"') == "2"
    assert one(*reader, "kv", "get", "/_frame/application/counters/a") == "2"
    assert "may not write the application" in one(*reader, "application", "call", '"a"', code=1)
    assert "may not read the application" in one(*writer, "application", "query", '"a"', code=1)
