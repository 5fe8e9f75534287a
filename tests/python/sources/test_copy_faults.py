"""A migration into a real server through the loss of workers, of masters and of its source, and over TLS."""

import json
import os
import pathlib
import re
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
    page = (ROOT / "docs/guides/databases.md").read_text().partition("\n## Task configuration")[0]
    (my_cnf,) = re.findall(r"```ini\n\[mysqld\]\n(.*?)```", page, re.DOTALL)
    settings = ["--" + line.replace(" = ", "=") for line in my_cnf.splitlines()]
    source_grants, target_grants = re.findall(r"```sql\n(.*?)```", page, re.DOTALL)

    with started() as cluster:
        source = kind(cluster, "source", *settings, port=3306)
        target = kind(cluster, "target", "--server-id=2", port=3307)
        source(source_grants)
        target(target_grants)

        client = pathlib.Path("mysql")
        client.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, source.client))} --no-defaults "$@"\n')
        client.chmod(0o755)
        monkeypatch.setenv("PATH", f"{os.getcwd()}:{os.environ['PATH']}")
        tour(page, seconds=600)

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


@on_both
def test_the_snapshot_of_a_frozen_worker_does_not_hold_up_its_source(kind):
    with started() as cluster:
        source, target = kind(cluster, "source"), MariaDb(cluster, "target", "--server-id=2")
        connect(cluster, source, target)
        source("CREATE DATABASE s COLLATE utf8mb4_bin; CREATE TABLE s.t (id INT PRIMARY KEY)")
        source(f"INSERT INTO s.t VALUES {', '.join(f'({number})' for number in range(100))}")
        target("CREATE DATABASE s; CREATE TABLE s.t (id INT PRIMARY KEY)")
        target("CREATE TRIGGER s.slow AFTER INSERT ON s.t FOR EACH ROW SET @slept = SLEEP(60)")

        frozen = cluster.worker("frozen", lease=SHORT)
        copy = Copy(cluster, source, target, "s")
        copy.submit({"mydumper": {"statement-size": 1}})
        wait_until(
            "the load", lambda: target("SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'")
        )
        frozen.process.send_signal(signal.SIGSTOP)

        cluster.worker("next")
        target("DROP TRIGGER s.slow")
        source("SET lock_wait_timeout = 30; ALTER TABLE s.t ADD n INT")
        copy.assert_equal()


@pytest.mark.parametrize(("source_kind", "target_kind"), [(MariaDb, MySql8), (MySql8, MariaDb)])
def test_a_statement_has_the_same_effect_in_the_other_flavour(source_kind, target_kind):
    with started() as cluster:
        source, target = source_kind(cluster, "source"), target_kind(cluster, "target", "--server-id=2")
        connect(cluster, source, target)
        source("CREATE DATABASE s COLLATE utf8mb4_bin; CREATE TABLE s.t (id INT PRIMARY KEY, at DATETIME(6))")
        source("INSERT INTO s.t VALUES (1, '2024-01-01 23:59:59.9')")
        cluster.worker("w")
        copy = Copy(cluster, source, target, "s")
        copy.start()
        copy.catch_up()

        source("ALTER TABLE s.t MODIFY at DATETIME; CREATE TABLE s.u (id INT)")
        if source_kind is MariaDb:
            source("CREATE OR REPLACE TABLE s.u AS SELECT * FROM s.t")
        copy.assert_equal()


@pytest.mark.parametrize(("version", "said"), [("7.5.0", "it must be 8.5 or newer"), ("8.5.1", "has text in latin1")])
def test_the_check_names_what_tidb_cannot_take(version, said):
    with started() as cluster:
        source = MariaDb(cluster, "source")
        target = MariaDb(cluster, "target", "--server-id=2", f"--version=8.0.11-TiDB-v{version}")
        connect(cluster, source, target)
        source("CREATE DATABASE s; CREATE TABLE s.t (id INT PRIMARY KEY, v TEXT CHARSET latin1)")

        copy = Copy(cluster, source, target, "s")
        copy.write()
        has(run(*cluster.words, "task", "check", *copy.files.split(), check=False).stdout, said)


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
        has(cluster("task resume s --timeout 30s", code=1), "refused")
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


@on_both
def test_a_source_that_does_not_log_all_changes_is_refused(kind):
    with started() as cluster:
        primary = kind(cluster, "primary", *gtid_flags(kind))
        flags = (*gtid_flags(kind), "--server-id=2", "--log-slave-updates=OFF", "--binlog-ignore-db=s")
        source = kind(cluster, "source", *flags)
        connect(cluster, source, primary)
        source("SET sql_log_bin = 0; CREATE DATABASE s; CREATE DATABASE other")
        cluster.worker("w")

        copy = Copy(cluster, source, primary, "s")
        copy.cannot_start("leaves `s` out of its log")

        def checked():
            return run(*cluster.words, "task", "check", *copy.files.split(), check=False).stdout

        copy.write(block_allow_list={"own": {"do-dbs": ["other"]}})
        assert "log_slave_updates" not in checked()
        replicate(source, primary)
        wait_until("the refusal", lambda: "log_slave_updates is OFF" in checked())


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
