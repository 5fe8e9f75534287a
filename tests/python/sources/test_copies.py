"""What an operator meets in a migration from one real server into another."""

import json

import pytest
from fleet import has
from members import run, wait_until

pytestmark = pytest.mark.stage("mariadb")


def test_an_error_pauses_at_its_transaction_until_it_is_mended_skipped_or_replaced(copy):
    cluster, source, target = copy.cluster, copy.source, copy.target
    copy.start()
    copy.catch_up()

    target("INSERT INTO s.t VALUES (5, 'in the way')")
    cluster("task pause s")
    source("INSERT INTO s.t VALUES (4, 'd')")
    at = source.position()
    source("BEGIN; DELETE FROM s.t WHERE id = 1; INSERT INTO s.t VALUES (5, 'e'); COMMIT")
    cluster("task resume s --no-wait")
    has(copy.error("Duplicate entry"), f"the transaction at {at} ", "INSERT INTO `s`.`t`")
    assert target("SELECT id FROM s.t") == [["1"], ["2"], ["3"], ["4"], ["5"]]
    target("DELETE FROM s.t WHERE id = 5")
    cluster("task resume s")
    copy.catch_up(("Duplicate entry",))

    target("DELETE FROM s.t WHERE id = 2")
    source("DELETE FROM s.t WHERE id = 2")
    copy.error("lacks a row of DELETE FROM `s`.`t` WHERE `id`=2")
    has(cluster("task skip s"), "skips the transaction")
    copy.catch_up(("lacks a row",))

    # Below feature level 10 the order changes the task, and so needs its password.
    cluster("level hold 9")
    target("DELETE FROM s.t WHERE id = 3")
    source("DELETE FROM s.t WHERE id = 3")
    copy.error("`id`=3")
    has(cluster("task skip s", code=1), "--file")
    copy.error("`id`=3")
    has(cluster("task skip s --file s.json"), "skips the transaction")
    copy.catch_up(("lacks a row",))
    cluster("level release")
    wait_until("the newest level", lambda: cluster.json("level show")["level"] > 9)

    target("ALTER TABLE s.t ADD n INT")
    source("ALTER TABLE s.t ADD n INT DEFAULT 7, ADD m INT")
    has(copy.error("Duplicate column"), "ALTER TABLE `s`.`t` ADD n")
    replace = (*cluster.words, "task", "replace", "s")
    has(run(*replace, "ALTER TABLE t ADD m INT", check=False).stderr, "with its schema")
    has(run(*replace, "ALTER TABLE s.t ADD m INT", check=False).stderr, "give that password")
    run(*replace, "--file", "s.json", "ALTER TABLE s.t ADD m INT", "UPDATE s.t SET n = 7")
    copy.assert_equal(("Duplicate column",))


def test_shards_are_merged_and_filters_leave_out_what_they_name(copy):
    cluster, source, target = copy.cluster, copy.source, copy.target
    source("USE s; CREATE TABLE t2 LIKE t; INSERT INTO t2 VALUES (9, 'z'); CREATE TABLE log (id INT) ENGINE = MyISAM")
    source("CREATE TABLE s.kept (id INT PRIMARY KEY); INSERT INTO s.kept VALUES (1)")
    keep = {"schema-pattern": "s", "table-pattern": "kept", "events": ["delete", "drop table"], "action": "Ignore"}
    copy.start(
        {"route-rules": ["shards", "rest"], "filter-rules": ["keep"]},
        block_allow_list={"own": {"do-dbs": ["~^s$"], "ignore-tables": [{"db-name": "s", "tbl-name": "log"}]}},
        routes={
            "shards": {"schema-pattern": "s", "table-pattern": "t*", "target-schema": "m", "target-table": "all"},
            "rest": {"schema-pattern": "s", "target-schema": "m"},
        },
        filters={"keep": keep},
    )
    copy.catch_up()
    source("USE s; CREATE TABLE t3 LIKE t; INSERT INTO t3 VALUES (10, 'y'); DELETE FROM t WHERE id = 1")
    source("USE s; INSERT INTO log VALUES (1); INSERT INTO kept VALUES (2); DELETE FROM kept; DROP TABLE kept, log")
    copy.catch_up()

    assert target("SELECT id FROM m.all") == [["2"], ["3"], ["9"], ["10"]]
    assert target("SELECT id FROM m.kept; SHOW TABLES IN m") == [["1"], ["2"], ["all"], ["kept"]]
    has(cluster(f"task verify {copy.files}"), "`m`.`all`: 4 rows are equal")

    source("TRUNCATE s.t2")
    copy.error("several tables are merged into `m`.`all`")


def test_two_sources_are_merged_into_one_table(copy):
    cluster, source = copy.cluster, copy.source
    source("CREATE DATABASE s2; CREATE TABLE s2.t LIKE s.t; INSERT INTO s2.t VALUES (4, 'd')")
    cluster("source create -", source.file(**{"source-id": "second"}))
    worker = cluster.worker("of-second")
    copy.start(
        mysql_instances=[
            {"source-id": "db", "block-allow-list": "own"},
            {"source-id": "second", "block-allow-list": "other", "route-rules": ["merge"]},
        ],
        block_allow_list={"own": {"do-dbs": ["s"]}, "other": {"do-dbs": ["s2"]}},
        routes={"merge": {"schema-pattern": "s2", "target-schema": "s"}},
    )
    copy.catch_up()
    wait_until("both loads", lambda: len(copy.target("SELECT id FROM s.t")) == 4)

    source("DROP TABLE s2.t")
    copy.error("several tables are merged into `s`.`t`")
    assert len(copy.target("SELECT id FROM s.t")) == 4
    cluster("source delete second --force")
    worker.process.terminate()


def test_a_dropped_schema_keeps_the_tables_that_are_not_the_tasks(copy):
    copy.target("CREATE DATABASE s; CREATE TABLE s.mine (id INT)")
    copy.start()
    copy.catch_up()
    copy.source("CREATE VIEW s.v AS SELECT 1; CREATE PROCEDURE s.p() SELECT 1; DROP DATABASE s")
    copy.catch_up()
    assert copy.target("SHOW TABLES IN s") == [["mine"]]


def test_names_and_values_stay_text(copy):
    table = "s.`a``; DROP 'ü`"
    copy.source(rf"CREATE TABLE {table} (`k``ä` VARCHAR(30) PRIMARY KEY); INSERT INTO {table} VALUES ('\'); --\\')")
    copy.start()
    copy.catch_up()
    copy.source(rf"UPDATE {table} SET `k``ä` = CONCAT(`k``ä`, ';\0'); CREATE TABLE s.made SELECT * FROM {table}")
    copy.assert_equal()


def test_a_row_without_a_key_is_told_from_those_that_its_collation_takes_for_equal(copy):
    copy.source("CREATE TABLE s.heap (v VARCHAR(9)); INSERT INTO s.heap VALUES ('a'), ('a '), ('A'), ('A')")
    copy.start()
    copy.catch_up()
    copy.source("DELETE FROM s.heap WHERE v = BINARY 'A' LIMIT 1; UPDATE s.heap SET v = 'b' WHERE v = BINARY 'a '")
    copy.assert_equal()


def test_the_check_names_what_would_fail_and_changes_nothing(copy):
    cluster, source, target = copy.cluster, copy.source, copy.target
    source("CREATE TABLE s.heap (id INT); CREATE TABLE s.old (id INT) ENGINE = MyISAM; CREATE VIEW s.v AS SELECT 1")
    target("CREATE DATABASE s; CREATE TABLE s.t (id INT PRIMARY KEY); INSERT INTO s.t VALUES (8)")
    copy.write()

    checked = run(*cluster.words, "task", "check", *copy.files.split(), check=False)
    assert checked.returncode == 1
    has(checked.stdout, "`heap` has no key", "engine is MyISAM", "`v` is a view", "has rows in the", "no column v")
    assert target("SHOW DATABASES LIKE 'dm_meta'") == []

    target("CREATE OR REPLACE USER weak IDENTIFIED BY 'secret'; GRANT SELECT, INSERT ON s.* TO weak")
    copy.write(target_database=target.login(user="weak"))
    checked = run(*cluster.words, "task", "check", *copy.files.split(), check=False)
    has(checked.stdout, "lacks the rights UPDATE, DELETE, CREATE, DROP, ALTER, INDEX on `s`", "on `dm_meta`")

    source("DROP TABLE s.old")
    copy.cannot_start("`s`.`t` has rows in the target")
    assert target("SELECT * FROM s.t; SHOW TABLES IN s") == [["8"], ["t"]]


def test_the_rights_that_the_manual_names_are_enough(copy):
    rights = "SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, ALTER, INDEX"
    copy.target(f"CREATE USER writer IDENTIFIED BY 'secret'; GRANT {rights} ON s.* TO writer")
    copy.target("GRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON dm_meta.* TO writer")
    copy.source("CREATE USER reader IDENTIFIED BY 'secret'; GRANT SELECT ON s.* TO reader")
    copy.source("GRANT REPLICATION CLIENT, REPLICATION SLAVE ON *.* TO reader")
    copy.source("CREATE TABLE s.child (id INT, FOREIGN KEY (id) REFERENCES s.t (id) ON DELETE CASCADE)")
    copy.source("INSERT INTO s.child VALUES (1), (2)")

    copy.cluster("source update -", json.dumps({"source-id": "db", "from": copy.source.login(user="reader")}))
    copy.start(target_database=copy.target.login(user="writer"))
    copy.catch_up()
    copy.source("DELETE FROM s.t WHERE id = 1; CREATE INDEX i ON s.t (v(3)); TRUNCATE s.child; DELETE FROM s.t")
    copy.source("INSERT INTO s.t VALUES (1, ''); INSERT INTO s.child VALUES (1); DELETE FROM s.t")
    copy.assert_equal()

    copy.cluster("task pause s")
    copy.cluster("source update db.json")


def test_verify_names_the_rows_that_differ(copy):
    copy.source("USE s; INSERT INTO t SELECT seq, seq FROM seq_4_to_250000")
    copy.source("CREATE TABLE s.heap (v TEXT); INSERT INTO s.heap VALUES ('a'), ('a'), ('b')")
    copy.start()
    copy.catch_up()
    copy.target("USE s; UPDATE t SET v = 'A' WHERE id = 1; DELETE FROM t WHERE id = 100000")
    copy.target("USE s; INSERT INTO t VALUES (999999, ''); DELETE FROM heap WHERE v = 'a' LIMIT 1")

    verified = run(*copy.cluster.words, "task", "verify", *copy.files.split(), check=False, seconds=180)
    assert verified.returncode == 1
    assert verified.stdout.splitlines() == [
        "`s`.`heap`: 1 of 3 rows differ",
        '  v="a" is missing in the target',
        "`s`.`t`: 3 of 250000 rows differ",
        "  id=1 has other values in the target",
        "  id=100000 is missing in the target",
        "  id=999999 is only in the target",
    ]


def test_a_full_load_finishes_and_an_incremental_task_goes_on_from_it(copy):
    copy.start(task_mode="full")
    copy.cluster.row("task status", stage="Finished")
    copy.cluster("task stop s")
    copy.source("DELETE FROM s.t WHERE id = 1")
    copy.start(task_mode="incremental")
    copy.assert_equal()

    # Without its checkpoint, it begins where `meta` says, and safe-mode lets it apply that again.
    log, offset = copy.source.position().split(":")
    copy.source("INSERT INTO s.t VALUES (7, 'x'); UPDATE s.t SET id = 8 WHERE id = 7")
    copy.catch_up()
    copy.target("DELETE FROM s.t WHERE id = 8; INSERT INTO s.t VALUES (7, 'old')")
    meta = {"binlog-name": log, "binlog-pos": int(offset)}
    copy.write({"meta": meta, "syncer": {"safe-mode": True}}, task_mode="incremental")
    has(copy.cluster("task start s.json --remove-meta", code=1), "stop it first")
    copy.cluster("task stop s")
    copy.cluster("task start s.json --remove-meta")
    copy.assert_equal()


def test_a_task_of_dms_routes_runs_and_shows_its_lag(copy):
    cluster = copy.cluster
    task = {
        "name": "s",
        "task_mode": "all",
        "on_duplicate": "error",
        "enhance_online_schema_change": True,
        "target_config": copy.target.login(),
        "table_migrate_rule": [{"source": {"source_name": "db", "schema": "s", "table": "*"}}],
        "source_config": {"source_conf": [{"source_name": "db"}]},
    }
    created = cluster.http("POST", "/api/v1/tasks", {"task": task | {"shard_mode": "optimistic"}}, 201)
    has(created["check_result"], "shard_mode")
    cluster.http("POST", "/api/v1/tasks/s/start", {})
    copy.error("shard_mode")

    cluster.http("POST", "/api/v1/tasks/s/stop", {})
    assert "check_result" not in cluster.http("PUT", "/api/v1/tasks/s", {"task": task})
    cluster.http("POST", "/api/v1/tasks/s/start", {})
    copy.assert_equal(("shard_mode",))

    # A transaction that was committed an hour ago, and that the target cannot apply.
    copy.target("DELETE FROM s.t")
    copy.source("SET timestamp = UNIX_TIMESTAMP() - 3600; DELETE FROM s.t")
    copy.error("lacks a row")
    (status,) = cluster.http("GET", "/api/v1/tasks/s/status")["data"]
    assert status["sync_status"]["seconds_behind_master"] >= 3599
    wait_until("the metric", lambda: cluster.masters[0].metric("quorate_migration_lag_seconds") >= 3599)
    assert cluster.masters[0].metric("quorate_migration_errors") == 1


def test_a_table_of_the_user_is_neither_dropped_nor_taken_over(copy):
    copy.target("CREATE DATABASE s; CREATE TABLE s.notes (id INT); INSERT INTO s.notes VALUES (1)")
    copy.start()
    copy.catch_up()

    copy.source("DROP TABLE IF EXISTS s.notes; CREATE TABLE s.notes (id INT)")
    copy.error("that is not from this task: DROP TABLE")
    copy.cluster("task skip s")
    copy.error("that is not from this task: CREATE TABLE")
    assert copy.target("SELECT id FROM s.notes") == [["1"]]


def test_a_merged_table_stays_merged_when_its_last_shard_goes(copy):
    copy.source("CREATE TABLE s.t2 LIKE s.t")
    shards = {"schema-pattern": "s", "table-pattern": "t*", "target-schema": "m", "target-table": "all"}
    copy.start({"route-rules": ["shards"]}, routes={"shards": shards})
    copy.catch_up()

    copy.source("DROP TABLE s.t; TRUNCATE s.t2")
    copy.error("this is for one: DROP TABLE")
    copy.cluster("task skip s")
    copy.error("this is for one: TRUNCATE")
    assert len(copy.target("SELECT id FROM m.all")) == 3


@pytest.mark.parametrize(
    ("columns", "said"),
    [
        ("id INT PRIMARY KEY, e ENUM('b', 'a'), t INT", "lists other values for e"),
        ("id INT PRIMARY KEY, t INT, e ENUM('a', 'b')", "in their order"),
        ("id FLOAT PRIMARY KEY, e ENUM('a', 'b'), t INT", "has id as float, which would change values of int"),
        ("id INT PRIMARY KEY, e ENUM('a', 'b', 'c'), t INT", "the cascading foreign keys"),
    ],
)
@pytest.mark.parametrize("mode", ["all", "incremental"])
def test_a_table_that_would_get_other_values_is_not_written(copy, mode, columns, said):
    cascade = "FOREIGN KEY (t) REFERENCES s.t (id) ON DELETE CASCADE"
    copy.source(f"CREATE TABLE s.u (id INT PRIMARY KEY, e ENUM('a', 'b'), t INT, {cascade})")
    copy.target(f"CREATE DATABASE s; CREATE TABLE s.u ({columns})")

    copy.source("SET GLOBAL binlog_row_metadata = MINIMAL")
    try:
        copy.submit(task_mode=mode)
        copy.error(said)
        has(run(*copy.cluster.words, "task", "check", *copy.files.split(), check=False).stdout, said)
    finally:
        copy.source("SET GLOBAL binlog_row_metadata = FULL")


def test_a_server_is_copied_into_itself_only_by_a_route(copy):
    copy.cannot_start("the source's own server", target_database=copy.source.login())
    copy.cluster("task stop s")

    routes = {"aside": {"schema-pattern": "s", "target-schema": "s2"}}
    copy.start({"route-rules": ["aside"]}, target_database=copy.source.login(), routes=routes)
    copy.cluster.row("task status", lag_seconds=0)
    copy.source("DELETE FROM s.t WHERE id = 1")
    wait_until("the delete", lambda: copy.source("SELECT id FROM s2.t") == [["2"], ["3"]])


def test_counters_large_rows_and_changes_of_a_shadow_table_come_over(copy):
    copy.source("CREATE TABLE s.big (id INT AUTO_INCREMENT PRIMARY KEY, b LONGBLOB) AUTO_INCREMENT = 5000")
    copy.source("INSERT INTO s.big VALUES (1, REPEAT(x'00ff275c', 1000000))")
    copy.start()
    copy.catch_up()
    has(copy.target("SHOW CREATE TABLE s.big")[0][1], "AUTO_INCREMENT=5000")

    copy.source(
        "USE s; CREATE TABLE _t_new LIKE t; ALTER TABLE _t_new ADD n INT; INSERT INTO _t_new SELECT *, 1 FROM t"
    )
    copy.source("USE s; RENAME TABLE t TO _t_old, _t_new TO t; DROP TABLE _t_old; UPDATE big SET b = REVERSE(b)")
    copy.assert_equal()


def test_what_cannot_be_read_of_tables_that_are_left_out_does_not_pause(copy):
    source = copy.source
    source("CREATE DATABASE tools; CREATE TABLE tools.sums (id INT AUTO_INCREMENT PRIMARY KEY, v DOUBLE)")
    source("SET GLOBAL mysql56_temporal_format = OFF")
    source("CREATE TABLE tools.old (t TIME(3)); SET GLOBAL mysql56_temporal_format = ON")
    copy.start()
    copy.catch_up()

    as_statement = "SET binlog_format = STATEMENT, @v = 1;"
    source("INSERT INTO tools.old VALUES (1)")
    source(f"{as_statement} CREATE TABLE mysql.beat LIKE tools.sums; INSERT INTO mysql.beat (v) VALUES (@v)")
    source("DROP TABLE mysql.beat")
    copy.catch_up()

    source(f"{as_statement} BEGIN; INSERT INTO tools.sums (v) VALUES (RAND()); UPDATE tools.sums SET v = @v; COMMIT")
    source(f"{as_statement} USE s; REPLACE tools.sums SELECT 9, COUNT(*) FROM t")
    copy.assert_equal()

    source("CREATE TRIGGER tools.feed AFTER DELETE ON tools.sums FOR EACH ROW DELETE FROM s.t WHERE v = 'it''s'")
    source(f"{as_statement} DELETE FROM tools.sums")
    copy.error("a table of the task through `tools`.`sums`")
    source("DROP TRIGGER tools.feed")
    copy.cluster("task resume s --no-wait")
    copy.error("has been changed since")

    ignore = {"schema-pattern": "tools", "events": ["all dml"], "action": "Ignore"}
    copy.write({"filter-rules": ["tools"]}, filters={"tools": ignore})
    copy.cluster("task pause s")
    copy.cluster("task update s.json")
    copy.cluster("task resume s")
    copy.catch_up(("changed since",))

    source(f"{as_statement} UPDATE tools.sums, s.t SET t.v = 'both'")
    copy.error("binlog_format must be ROW")


def test_a_table_that_an_update_adds_is_not_taken_without_its_rows(copy):
    def update(*schemas):
        copy.write(block_allow_list={"own": {"do-dbs": schemas}})
        for command in "pause s", "update s.json", "resume s --no-wait":
            copy.cluster(f"task {command}")

    copy.source("CREATE DATABASE s2; CREATE TABLE s2.t LIKE s.t")
    copy.start(block_allow_list={"own": {"do-dbs": ["s", "s2"]}})
    copy.catch_up()

    update("s", "later")
    copy.catch_up()
    copy.source("INSERT INTO s2.t VALUES (1, 'missed'); CREATE DATABASE later; CREATE TABLE later.t LIKE s.t")
    copy.catch_up()
    assert copy.target("SHOW TABLES IN later") == [["t"]]

    update("s", "s2", "later")
    copy.error("now takes `s2`.`t`")
    update("s", "later")
    copy.assert_equal(("now takes",))


def test_a_new_column_with_values_of_the_servers_choice_pauses_unless_the_table_is_empty(copy):
    copy.source("CREATE TABLE s.empty (v INT)")
    copy.start()
    copy.catch_up()

    copy.source("ALTER TABLE s.empty ADD id SERIAL; ALTER TABLE s.t ADD u UUID DEFAULT UUID()")
    copy.error("the rows of `s`.`t` may get other values")


@pytest.mark.parametrize("column", ["ENUM('👍', 'ok') CHARSET utf8mb4", "VARBINARY(4) DEFAULT 0xff80"])
def test_a_table_whose_printed_definition_is_not_its_own_is_created_by_hand(copy, column):
    table = f"CREATE TABLE s.u (id INT PRIMARY KEY, v {column})"
    copy.source(f"{table}; INSERT INTO s.u VALUES (1, '👍')")
    copy.cannot_start("create `s`.`u` yourself")

    copy.target(f"CREATE DATABASE s; {table}")
    copy.cluster("task resume s")
    copy.assert_equal(("yourself",))


def test_a_task_that_would_copy_nothing_says_so(copy):
    copy.cannot_start("takes no schema", block_allow_list={"own": {"do-dbs": ["typo"]}})
    copy.cluster("task stop s")
    copy.start()
    copy.catch_up()

    copy.cluster("task stop s")
    copy.target("DROP DATABASE s")
    copy.cannot_start("none of its tables")
    copy.cluster("task stop s")
    copy.cluster("task start s.json --remove-meta")
    copy.assert_equal()
