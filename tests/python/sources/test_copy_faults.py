"""A migration into a real server through the loss of workers, of masters and of its source, and over TLS."""

import json
import os
import pathlib
import shlex
import signal

import pytest
from copies import Copy, connect, contents, gtid_flags
from databases import MariaDb, MySql8
from fleet import has, tour
from members import run, wait_until
from migration import SHORT, started
from programs import PROGRAM, ROOT

pytestmark = pytest.mark.stage("mariadb")
on_both = pytest.mark.parametrize("kind", [MariaDb, MySql8])


@on_both
def test_the_tour_prints_what_its_page_shows(kind, monkeypatch):
    with started() as cluster:
        source = kind(cluster, "source", port=3306)
        target = kind(cluster, "target", "--server-id=2", port=3307)
        source.add_admin()
        target.add_admin()

        client = pathlib.Path("mysql")
        client.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, source.client))} --no-defaults "$@"\n')
        client.chmod(0o755)
        monkeypatch.setenv("PATH", f"{os.getcwd()}:{os.environ['PATH']}")
        tour((ROOT / "docs/databases.md").read_text().partition("\n## The task")[0], seconds=600)

        for db in source, target:
            db("SET GLOBAL group_concat_max_len = 1 << 30")
        digest = "SELECT COUNT(*), SHA2(GROUP_CONCAT(id, item, amount ORDER BY id), 256) FROM shop.orders"
        assert source(digest) == target(digest)


def test_a_frozen_worker_that_holds_locks_is_fenced():
    with started() as cluster:
        source, target = MariaDb(cluster, "source"), MariaDb(cluster, "target", "--server-id=2")
        connect(cluster, source, target)
        source("CREATE DATABASE s; CREATE TABLE s.heap (n INT)")
        frozen = cluster.worker("frozen", lease=SHORT)
        copy = Copy(cluster, source, target, "s")
        copy.start()
        copy.catch_up()

        # The trigger keeps the worker inside its transaction until it is frozen.
        target("CREATE TRIGGER s.slow AFTER INSERT ON s.heap FOR EACH ROW SET @slept = SLEEP(2)")
        source("INSERT INTO s.heap VALUES (1)")
        sleepers = "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'"
        wait_until("the insert", lambda: target(sleepers))
        frozen.process.send_signal(signal.SIGSTOP)

        cluster.worker("next")
        cluster.row("task status", worker="next")
        copy.assert_equal()
        frozen.process.send_signal(signal.SIGCONT)
        wait_until("its end", lambda: frozen.process.poll() is not None or " ends: " in frozen.output())
        assert target("SELECT n FROM s.heap") == [["1"]]


def replicate(replica, primary):
    if isinstance(replica, MariaDb):
        settings = f"MASTER_HOST = '127.0.0.1', MASTER_PORT = {primary.port}, MASTER_USE_GTID = slave_pos"
        replica(f"CHANGE MASTER TO {settings}, MASTER_USER = 'dm', MASTER_PASSWORD = 'secret'")
    else:
        settings = f"SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {primary.port}, SOURCE_AUTO_POSITION = 1, SOURCE_SSL = 1"
        replica(f"CHANGE REPLICATION SOURCE TO {settings}, SOURCE_USER = 'dm', SOURCE_PASSWORD = 'secret'")
    replica("FLUSH LOCAL LOGS; START REPLICA")


@on_both
def test_a_task_follows_a_failover_of_its_source(kind):
    with started() as cluster:
        flags = (*gtid_flags(kind), "--server-id=2", "--log-bin=other")
        primary, replica = kind(cluster, "primary", *gtid_flags(kind)), kind(cluster, "replica", *flags)
        target = MariaDb(cluster, "target", "--server-id=3")
        connect(cluster, primary, target, enable_gtid=True)
        replica.add_admin()
        replicate(replica, primary)

        # A table without a key shows each row that comes twice. MariaDB lacks MySQL's default collation.
        primary("CREATE DATABASE s COLLATE utf8mb4_bin; CREATE TABLE s.heap (n INT); INSERT INTO s.heap VALUES (1)")
        cluster.worker("w")
        copy = Copy(cluster, primary, target, "s")
        copy.start()
        copy.catch_up()
        primary("INSERT INTO s.heap VALUES (2)")
        copy.catch_up()

        # The replica has a transaction that the task has not read.
        cluster("task pause s")
        primary("INSERT INTO s.heap VALUES (3)")
        wait_until("the replica", lambda: contents(replica, "s") == contents(primary, "s"))
        primary.server.kill()
        cluster("task resume s")
        copy.error("refused")

        # It takes the address, as behind a proxy or a virtual address.
        replica("STOP REPLICA; RESET REPLICA ALL; INSERT INTO s.heap VALUES (4); SHUTDOWN")
        replica.server.process.wait()
        replica.port = primary.port
        replica.start(*flags)
        replica("INSERT INTO s.heap VALUES (5)")
        copy.source = replica
        copy.assert_equal(("refused",))
        assert copy.status()["position"].startswith("other.")
        assert len(target("SELECT n FROM s.heap")) == 5


def test_both_ends_are_reached_over_tls():
    with started() as cluster:
        for authority in "tls", "other":
            run(PROGRAM, "certs", "create", authority)
        here = pathlib.Path.cwd()
        flags = (
            f"--ssl-ca={here}/tls/ca.pem",
            f"--ssl-cert={here}/tls/master.pem",
            f"--ssl-key={here}/tls/master-key.pem",
        )
        source, target = MySql8(cluster, "source", *flags), MariaDb(cluster, "target", "--server-id=2", *flags)
        for db in source, target:
            db.add_admin()
            db("ALTER USER dm@'%' REQUIRE X509")
        security = {"ssl-ca": "tls/ca.pem", "ssl-cert": "tls/root.pem", "ssl-key": "tls/root-key.pem"}

        def file(**keys):
            return json.dumps({"source-id": "db", "from": source.login(security=security | keys)})

        has(cluster("source create - --connect", source.file(), 1), "Access denied")
        has(cluster("source create - --connect", file(**{"ssl-ca": "other/ca.pem"}), 1), "invalid peer certificate")
        has(cluster("source create - --connect", file(**{"ssl-ca": "none.pem"}), 1), "none.pem")
        cluster("source create - --connect", file())

        source(
            "CREATE DATABASE s COLLATE utf8mb4_bin; CREATE TABLE s.t (id INT PRIMARY KEY); INSERT INTO s.t VALUES (1)"
        )
        cluster.worker("w")
        copy = Copy(cluster, source, target, "s")
        copy.start(target_database=target.login(security=security))
        copy.catch_up()
        source("INSERT INTO s.t VALUES (2)")
        copy.assert_equal()


def test_dms_routes_take_the_authority_of_both_ends():
    with started() as cluster:
        for authority in "tls", "other":
            run(PROGRAM, "certs", "create", authority)
        here = pathlib.Path.cwd()
        flags = (f"--ssl-cert={here}/tls/master.pem", f"--ssl-key={here}/tls/master-key.pem")
        source, target = MySql8(cluster, "source", *flags), MariaDb(cluster, "target", "--server-id=2", *flags)
        for db in source, target:
            db.add_admin()
            db("ALTER USER dm@'%' REQUIRE SSL")
        source("CREATE DATABASE s COLLATE utf8mb4_0900_ai_ci")
        source("CREATE TABLE s.t (id INT PRIMARY KEY); INSERT INTO s.t VALUES (1)")

        def security(authority, key=""):
            ca = pathlib.Path(authority, "ca.pem").read_text()
            return {"ssl_ca_content": ca, "ssl_cert_content": "", "ssl_key_content": key}

        def task(**keys):
            rules = [{"source": {"source_name": "db", "schema": "s", "table": "*"}}]
            sources = {"source_conf": [{"source_name": "db"}]}
            task = {"name": "s", "task_mode": "all", "table_migrate_rule": rules, "source_config": sources}
            return {"task": task | {"target_config": target.login(**keys)}}

        new = source.login(source_name="db", security=security("tls"))
        assert cluster.http("POST", "/api/v1/sources", {"source": new}, 201)["security"] == security("tls")
        has(cluster.http("POST", "/api/v1/tasks", task(security=security("tls", "a key")), 400)["error_msg"], "no keys")

        cluster.worker("w")
        cluster.http("POST", "/api/v1/tasks", task(security=security("other")), 201)
        cluster.http("POST", "/api/v1/tasks/s/start", {})
        copy = Copy(cluster, source, target, "s")
        copy.error("invalid peer certificate")

        # MariaDB lacks MySQL's default collation, which the check names.
        files = {"security": {"ssl-ca": "tls/ca.pem"}}
        copy.write(target_database=target.login(**files))
        pathlib.Path("db.json").write_text(json.dumps({"source-id": "db", "from": source.login(**files)}))
        checked = run(PROGRAM, "task", "check", *copy.files.split(), check=False).stdout
        has(checked, "utf8mb4_0900_ai_ci: create `s` yourself", "utf8mb4_0900_ai_ci: create `s`.`t` yourself")
        target("CREATE DATABASE s; CREATE TABLE s.t (id INT PRIMARY KEY)")

        cluster.http("POST", "/api/v1/tasks/s/stop", {})
        cluster.http("PUT", "/api/v1/tasks/s", task(security=security("tls")))
        cluster.http("POST", "/api/v1/tasks/s/start", {})
        wait_until("the load", lambda: target("SELECT id FROM s.t") == [["1"]])
