"""A task on a real server loses no change in silence: it copies it, or pauses and says why."""

import json
import pathlib

import pytest
from databases import MariaDb, MySql
from fleet import has
from members import run
from migration import started

pytestmark = pytest.mark.stage("mariadb")
on_both = pytest.mark.parametrize("kind", [MariaDb, MySql])


@pytest.fixture
def cluster():
    with started() as cluster:
        yield cluster


def following(kind, cluster):
    db = kind(cluster)
    db.follow()
    db("CREATE TABLE s.t (id INT PRIMARY KEY, note LONGTEXT)")
    return db


def inserted(lines):
    return [line["after"]["id"] for line in lines if line["type"] == "insert" and line["table"] == "t"]


def skip(cluster, error, flags=""):
    """Waits for an error, and skips. Returns when the task has moved on."""
    at = cluster.row("task status t", stage="Paused", error=error)["position"]
    has(cluster(f"task skip t {flags}"), at)
    cluster.row("task status t", stage="Running")


def test_what_is_committed_after_the_start_is_copied(cluster):
    db = following(MariaDb, cluster)
    for number in range(5):
        cluster.task(f"t{number}", "db")
        db(f"INSERT INTO s.t (id) VALUES ({number})")
        assert inserted(db.copied(f"t{number}")) == [number]

    task = {"name": "dm", "task_mode": "incremental", "target_config": {"path": "dm"}}
    cluster.http(
        "POST", "/api/v1/tasks", {"task": task | {"source_config": {"source_conf": [{"source_name": "db"}]}}}, 201
    )
    assert cluster.http("POST", "/api/v1/tasks/dm/start", {}) is None
    db("INSERT INTO s.t (id) VALUES (9)")
    assert inserted(db.copied("dm")) == [9]

    db.server.kill()
    late = json.dumps({"name": "late", "sources": ["db"], "target": "late"})
    has(cluster("task start -", late, 1), "task late on db is paused", "refused", "are not copied")


def test_settings_that_the_worker_cannot_follow_fail_the_check(cluster):
    db = MariaDb(cluster)
    db.add_user()
    cluster("source create - --connect", db.file(enable_gtid=True))
    pathlib.Path("t.json").write_text(json.dumps({"name": "t", "sources": ["db"], "target": "t"}))
    has(run(*cluster.words, "task", "check", "t.json").stderr, "warning", "enable-gtid")

    db("SET GLOBAL binlog_row_metadata = NO_LOG")
    has(cluster("source check - --connect", db.file(), 1), "binlog_row_metadata is NO_LOG")


@on_both
def test_large_rows_and_statements_in_other_character_sets_are_copied(kind, cluster):
    db = following(kind, cluster)
    db("INSERT INTO s.t VALUES (1, REPEAT('x', 10000000)); UPDATE s.t SET id = 2")
    # The bytes of ü in UTF-8, read as Latin-1.
    db("SET NAMES latin1; CREATE TABLE s.named (id INT) COMMENT 'ü'")

    *_, update, statement = db.copied()
    assert update["after"] == {"id": 2, "note": "x" * 10_000_000}
    assert statement["query"].endswith("COMMENT 'Ã¼'")


@on_both
def test_what_cannot_be_copied_pauses_the_task_and_can_be_skipped(kind, cluster):
    db = following(kind, cluster)
    db("CREATE TABLE s.j (j JSON); INSERT INTO s.j VALUES (JSON_OBJECT('a', 1, 'b', REPEAT('x', 200)))")
    unreadable = {
        "XA transaction": "XA START 'x'; INSERT INTO s.j VALUES ('1'); XA END 'x'; XA COMMIT 'x' ONE PHASE",
        "binlog_format must be ROW": "SET binlog_format = STATEMENT; INSERT INTO s.j VALUES (CONCAT(CONNECTION_ID()))",
        "with variables": "SET binlog_format = STATEMENT, @a = 7; CREATE TABLE s.made AS SELECT @a a",
        "in the place of rows": "SET binlog_format = STATEMENT, @a = '2'; INSERT INTO s.j VALUES (@a)",
    }
    if kind is MySql:
        partial = "SET binlog_row_value_options = PARTIAL_JSON; UPDATE s.j SET j = JSON_REPLACE(j, '$.a', 2)"
        unreadable["part of a JSON value"] = partial
    else:
        db("SET GLOBAL mysql56_temporal_format = OFF; CREATE TABLE s.old (t TIME(3))")
        unreadable["format of MariaDB 5.3"] = "INSERT INTO s.old VALUES ('1:02:03.456')"
    has(cluster("task skip t", code=1), "no error has paused")

    # MariaDB logs a transaction of one phase as an ordinary one.
    if kind is MariaDb:
        del unreadable["XA transaction"]
    for number, (error, sql) in enumerate(unreadable.items()):
        db(f"{sql}; SET binlog_format = ROW; INSERT INTO s.t (id) VALUES ({number})")
        skip(cluster, error)

        *_, skipped, insert = db.copied()
        assert (skipped["type"], insert["after"]["id"]) == ("skipped", number)
        has(skipped["why"], error)

    db("XA START 'y'; INSERT INTO s.t (id) VALUES (9); XA END 'y'; XA PREPARE 'y'")
    skip(cluster, "XA transaction")
    assert inserted(db.copied()) == list(range(len(unreadable)))


@on_both
def test_a_damaged_log_pauses_the_task(kind, cluster):
    db = following(kind, cluster)
    cluster("task pause t")
    db("INSERT INTO s.t VALUES (1, 'as it was'); INSERT INTO s.t VALUES (2, 'next')")

    log = db.directory / db.position().split(":")[0]
    with log.open("r+b") as file:
        file.seek(log.read_bytes().rindex(b"as it was"))
        file.write(b"A")

    cluster("task resume t --no-wait")
    skip(cluster, "wrong checksum")
    assert inserted(db.copied()) == [2]


@on_both
def test_a_log_that_is_reset_under_the_worker_pauses_the_task(kind, cluster):
    db = following(kind, cluster)
    db.copied()

    # A log is known by the second in which it was begun.
    db("DO SLEEP(1); " + ("RESET MASTER" if kind is MariaDb else "RESET BINARY LOGS AND GTIDS"))
    db("INSERT INTO s.t (id) VALUES (1); FLUSH LOGS; INSERT INTO s.t (id) VALUES (2)")
    cluster.row("task status t", stage="Paused")
    has(cluster("task skip t", code=1), "has not paused at a transaction")
    assert '"id":2' not in pathlib.Path("t/db").read_text()


@on_both
def test_a_restart_a_table_in_memory_and_a_copy_of_a_table_pause_nothing(kind, cluster):
    db = following(kind, cluster)
    db("CREATE TABLE s.m (id INT) ENGINE = MEMORY; INSERT INTO s.m VALUES (1); CREATE TABLE s.c AS SELECT * FROM s.m")
    db.copied()
    db("SHUTDOWN")
    db.server.process.wait()
    db.start()

    db("SELECT * FROM s.m; INSERT INTO s.t (id) VALUES (1)")
    cluster("task resume t")
    cluster.row("task status t", stage="Running")
    assert inserted(db.copied()) == [1]


def test_an_alter_in_two_phases_is_copied_once_if_it_succeeds(cluster):
    db = following(MariaDb, cluster)
    db("INSERT INTO s.t VALUES (1, 'a'), (2, 'a'); SET binlog_alter_two_phase = 1; ALTER TABLE s.t ADD b INT")
    with pytest.raises(AssertionError, match="Duplicate"):
        db("SET binlog_alter_two_phase = 1; ALTER TABLE s.t ADD UNIQUE (note(1))")

    assert [line["query"] for line in db.copied() if "ALTER" in line.get("query", "")] == ["ALTER TABLE s.t ADD b INT"]


def test_a_task_does_not_begin_inside_a_transaction(cluster):
    db = following(MariaDb, cluster)
    db("BEGIN; INSERT INTO s.t (id) VALUES (1); INSERT INTO s.t (id) VALUES (2); COMMIT")
    log, offset, *_ = [event for event in db("SHOW BINLOG EVENTS") if event[2] == "Table_map"][-1]

    late = {"name": "late", "sources": [{"source-id": "db", "from": f"{log}:{offset}"}], "target": "late"}
    cluster("task start - --no-wait", json.dumps(late))
    cluster.row("task status late", stage="Paused", error="its beginning is missing")


def test_another_server_at_the_same_address_is_not_read_at_the_old_offset(cluster):
    db = following(MariaDb, cluster)
    db("INSERT INTO s.t (id) VALUES (1)")
    db.copied()
    db.server.kill()

    other = MariaDb(cluster, "other", "--server-id=2")
    other.add_user()
    other("CREATE DATABASE s; CREATE TABLE s.t (id INT PRIMARY KEY, note LONGTEXT); INSERT INTO s.t (id) VALUES (1)")
    same_place = other.position()
    other("".join(f"INSERT INTO s.t (id) VALUES ({number});" for number in range(2, 20)))
    other("SHUTDOWN")
    other.server.process.wait()
    other.port = db.port
    other.start("--server-id=2")

    cluster("task resume t --no-wait")
    skip(cluster, "than the one that was read", f"--to {same_place}")
    assert inserted(other.copied()) == list(range(1, 20))


def test_a_checkpoint_without_a_fingerprint_goes_on_where_it_was(cluster):
    db = following(MariaDb, cluster)
    db("INSERT INTO s.t (id) VALUES (1)")
    db.copied()
    cluster("task pause t")

    file = pathlib.Path("t/.db.checkpoint")
    checkpoint = json.loads(file.read_text())
    del checkpoint["position"]["fingerprint"]
    file.write_text(json.dumps(checkpoint))

    db("INSERT INTO s.t (id) VALUES (2)")
    cluster("task resume t")
    cluster.row("task status t", stage="Running")
    assert inserted(db.copied()) == [1, 2]
    assert "fingerprint" in json.loads(file.read_text())["position"]
