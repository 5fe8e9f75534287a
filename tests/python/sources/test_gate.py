"""Whatever a source does to its tables, the target gets equal data, or the task pauses and names the cause."""

import pytest
from copies import Copy, connect
from databases import MariaDb, MySql8
from fleet import has
from members import wait_until
from migration import started

pytestmark = pytest.mark.stage("mariadb")

CHILD = "CREATE TABLE u (id INT, FOREIGN KEY (id) REFERENCES {} (id) ON DELETE {})"
# What the target has beforehand, what the source runs, and what the task then says.
PAUSES = {
    "type": ("CREATE TABLE u (at DATETIME)", "CREATE TABLE u (at DATETIME(3))", "would change values"),
    "like": ("CREATE TABLE u (id INT, v CHAR(9))", "CREATE TABLE u LIKE t", "has v as char(9)"),
    "action": (CHILD.format("t", "CASCADE"), CHILD.format("t", "SET NULL"), "the cascading foreign keys"),
    "parent": ("", f"CREATE TABLE o.p LIKE t; {CHILD.format('o.p', 'CASCADE')}", "cascades from `o`.`p`"),
    "filtered": ("", "ALTER TABLE t MODIFY v ENUM('c', 'b', 'a') COMMENT 'not for the target'", "other values for v"),
    "user": ("", "ALTER TABLE t ADD c TEXT DEFAULT CURRENT_USER", "may get other values"),
    "bytes": ("", "SET NAMES latin1; ALTER TABLE t ADD c CHAR(2) DEFAULT _utf8mb4'é'", "not sent as UTF-8"),
    "temporary": ("", "SET binlog_format = MIXED; CREATE TEMPORARY TABLE t (n INT); TRUNCATE t", "a temporary table"),
    "warning": ("", "SET sql_mode = ''; ALTER TABLE t MODIFY v INT", "with the warning"),
    "cut": (
        "CREATE TABLE u (e ENUM('a'), n TINYINT)",
        "CREATE TABLE u (e ENUM('a'), n INT); BEGIN; INSERT IGNORE u VALUES ('wrong', 999); DELETE FROM t; COMMIT",
        "would change a value, with the warning 1264",
    ),
    "xa": ("", "XA START 'a'; DELETE FROM t; XA END 'a'; XA PREPARE 'a'; XA ROLLBACK 'a'", "an XA transaction"),
}


def ignoring(copy, rule, **keys):
    copy.start({"filter-rules": ["f"]}, filters={"f": {"schema-pattern": "s", "action": "Ignore", **rule}}, **keys)
    copy.catch_up()


@pytest.mark.parametrize("case", PAUSES)
def test_what_the_target_would_make_something_else_of_pauses(copy, case):
    prepared, statements, said = PAUSES[case]
    ignoring(copy, {"sql-pattern": ["not for the target"]})
    copy.target(f"USE s; {prepared}")

    copy.source(f"CREATE DATABASE o; USE s; {statements}")
    copy.error(said)
    assert len(copy.target("SELECT * FROM s.t")) == 3


@pytest.mark.parametrize("is_loaded", [False, True])
def test_a_column_that_is_computed_in_another_time_zone_pauses(copy, is_loaded):
    copy.source("CREATE TABLE s.u (at TIMESTAMP, day DATE AS (DATE(at)) STORED)")
    insert = "SET time_zone = '+08:00'; INSERT s.u (at) VALUES ('2024-01-02 {}')"
    copy.source(insert.format("12:00" if is_loaded else "03:00"))
    copy.submit()

    if is_loaded:
        has(copy.command("check").stdout, "computes day from a TIMESTAMP")
        copy.catch_up()
        copy.source(insert.format("13:00"))
        copy.assert_equal()
        copy.source(insert.format("03:00"))
    copy.error("in another time zone")
    assert copy.target("SELECT * FROM s.u WHERE day = '2024-01-01'") == []


def test_columns_in_another_order_need_their_names_in_the_log(copy):
    copy.target("CREATE DATABASE s; CREATE TABLE s.t (v TEXT, id INT PRIMARY KEY)")
    copy.start()
    copy.catch_up()

    copy.source("RENAME TABLE s.t TO s.u; SET GLOBAL binlog_row_metadata = MINIMAL; INSERT s.u VALUES (4, '5')")
    copy.source("SET GLOBAL binlog_row_metadata = FULL")
    copy.error("in another order than its source")

    copy.target("ALTER TABLE s.u MODIFY v TEXT AFTER id")
    copy.cluster("task resume s")
    copy.assert_equal(("another order",))


def test_an_update_that_leaves_a_parent_out_pauses(copy):
    copy.source(f"USE s; {CHILD.format('t', 'CASCADE')}")
    copy.start()
    copy.catch_up()

    copy.write(block_allow_list={"own": {"do-tables": [{"db-name": "s", "tbl-name": "u"}]}})
    for command in "pause s", "update s.json", "resume s --no-wait":
        copy.cluster(f"task {command}")
    copy.error("cascades from `s`.`t`")


def test_online_changes_alter_an_archive_twice_in_a_row(copy):
    ignoring(copy, {"events": ["delete", "drop table", "rename table"]}, online_ddl=True)
    copy.source("DELETE FROM s.t WHERE id = 1")

    for number, (shadow, trash) in enumerate([("_t_gho", "_t_del"), ("_t_new", "_t_old")] * 2):
        copy.source(f"USE s; CREATE TABLE {shadow} LIKE t; ALTER TABLE {shadow} ADD c{number} INT DEFAULT {number}")
        copy.source(f"USE s; CREATE TABLE _t_ghc (id INT); INSERT {shadow} (id, v) SELECT id, v FROM t")
        copy.catch_up()
        copy.cluster("task pause s")
        copy.cluster("task resume s")

        at_once = f"RENAME TABLE t TO {trash}, {shadow} TO t"
        in_two_steps = f"ALTER TABLE t RENAME {trash}; ALTER TABLE {shadow} RENAME t"
        copy.source(f"USE s; {in_two_steps if number == 2 else at_once}; DROP TABLE {trash}, _t_ghc")

    copy.catch_up()
    assert copy.target("SHOW TABLES IN s; SELECT * FROM s.t WHERE id = 1") == [["t"], ["1", "a", "0", "1", "2", "3"]]


def test_foreign_keys_get_the_names_that_an_online_change_gives_them(copy):
    child = "CREATE TABLE {} (id INT, CONSTRAINT {} FOREIGN KEY (id) REFERENCES t (id) ON DELETE CASCADE)"
    copy.source(f"USE s; {child.format('u', 'up')}; INSERT u VALUES (1)")
    copy.start(online_ddl=True)
    copy.catch_up()

    copy.source(f"USE s; {child.format('_u_new', '_up')}; ALTER TABLE _u_new ADD n INT; INSERT _u_new VALUES (1, NULL)")
    copy.source("USE s; RENAME TABLE u TO _u_old, _u_new TO u; DROP TABLE _u_old")
    copy.source("USE s; ALTER TABLE u DROP FOREIGN KEY IF EXISTS _up; DELETE FROM t")
    copy.assert_equal()


def test_a_task_begins_at_a_dump_whose_tables_have_changed_since(copy):
    tables = "USE s; CREATE TABLE u (a INT, b DATETIME{}); CREATE TABLE old (id INT)"
    copy.source(f"DROP TABLE s.t; {tables.format('(3)')}")
    copy.target(f"CREATE DATABASE s; {tables.format('')}")
    log, offset = copy.source.position().split(":")
    copy.source("ALTER TABLE s.u ADD c INT FIRST; DROP TABLE s.old; INSERT s.u VALUES (1, 2, NOW(3))")
    copy.source("ALTER TABLE s.u ADD INDEX (b); RENAME TABLE s.u TO s.new")

    copy.submit({"meta": {"binlog-name": log, "binlog-pos": int(offset)}}, task_mode="incremental")
    copy.error("has b as datetime,")
    copy.target("ALTER TABLE s.u MODIFY b DATETIME(3)")
    assert copy.command("check").returncode == 0
    copy.cluster("task resume s")
    copy.assert_equal(("has b as",))


def test_a_load_keeps_the_targets_rows_if_it_is_to_ignore_duplicates(copy):
    copy.target("CREATE DATABASE s; CREATE TABLE s.t (id INT PRIMARY KEY, v TEXT); INSERT s.t VALUES (2, 'own')")
    copy.start({"loader": {"on-duplicate-logical": "ignore"}}, ignore_checking_items=["target_empty"])
    copy.catch_up()
    assert copy.target("SELECT v FROM s.t") == [["a"], ["own"], ["c"]]


def test_a_partition_that_is_exchanged_during_the_load_is_exchanged_once(copy):
    parts = "PARTITION BY RANGE (id) (PARTITION p VALUES LESS THAN (10), PARTITION q VALUES LESS THAN MAXVALUE)"
    copy.source(f"USE s; CREATE TABLE u (id INT PRIMARY KEY) {parts}; CREATE TABLE v (id INT PRIMARY KEY)")
    copy.source("INSERT s.u VALUES (1), (11); INSERT s.v VALUES (7)")
    copy.target("CREATE DATABASE s; CREATE TABLE s.t (id INT PRIMARY KEY, v TEXT)")

    with copy.target.repeating("SET autocommit = 0; REPLACE s.t VALUES (2, ''); DO SLEEP(0.1)"):
        copy.submit({"mydumper": {"statement-size": 1}, "loader": {"pool-size": 1}})
        wait_until("the first row", lambda: copy.target("SELECT * FROM s.t"))
        copy.source("ALTER TABLE s.u EXCHANGE PARTITION p WITH TABLE s.v")
    copy.assert_equal()


@pytest.mark.parametrize("kind", [MariaDb, MySql8])
def test_ordinary_use_runs_on(kind, monkeypatch):
    monkeypatch.setenv("TZ", "XYZ-2")
    with started() as cluster:
        source, target = kind(cluster, "source"), kind(cluster, "target", "--server-id=2")
        connect(cluster, source, target)
        icon = "👍" if kind is MariaDb else "?"
        source(f"""
            CREATE DATABASE s CHARSET utf8mb4; CREATE DATABASE o; USE s; CREATE TABLE o.t (id INT PRIMARY KEY, j JSON);
            CREATE TABLE p (id INT PRIMARY KEY, a INT, g INT AS (a + 1) STORED UNIQUE); CREATE VIEW v AS SELECT 1;
            CREATE TABLE z (id INT PRIMARY KEY, at TIMESTAMP NULL, y CHAR(9) AS (CONCAT('y', YEAR(at))) STORED);
            INSERT z (id, at) VALUES (1, '2024-06-01'), (2, NULL); CREATE TABLE o.sums (n INT);
            CREATE TABLE c (id INT PRIMARY KEY, g INT,
                FOREIGN KEY (g) REFERENCES p (g) ON DELETE CASCADE ON UPDATE CASCADE);
            CREATE TABLE d (icon VARCHAR(9) NOT NULL DEFAULT '''{icon}, ', f FLOAT NOT NULL DEFAULT 1234567);
            INSERT p (id, a) VALUES (1, 1), (2, 2); INSERT c VALUES (1, 2), (2, 3);
            XA START 'early'; INSERT o.t VALUES (1, '[1, 2]'); XA END 'early'; XA PREPARE 'early'
        """)
        source("XA START 'own'; INSERT s.p (id) VALUES (9); XA END 'own'; XA PREPARE 'own'" if kind is MariaDb else "")
        cluster.worker("w")
        copy = Copy(cluster, source, target, "s")
        copy.start(timezone="+08:00")
        copy.catch_up()

        own = {
            MariaDb: "CREATE SEQUENCE o.n; DO NEXTVAL(o.n); CREATE OR REPLACE DATABASE o2",
            MySql8: "SET binlog_row_value_options = PARTIAL_JSON; UPDATE o.t SET j = JSON_SET(j, '$[0]', 3)",
        }
        source(f"""
            USE s; FLUSH LOGS; XA COMMIT 'early'; {own[kind]};
            XA START 'b'; DELETE FROM o.t; XA END 'b'; XA PREPARE 'b'; XA COMMIT 'b';
            RENAME TABLE v TO w, o.t TO o.u, d TO e; ALTER TABLE o.u DISCARD TABLESPACE;
            CREATE TABLE r (net DECIMAL(8, 2), gross DECIMAL(8, 2) AS (net * 1.19) STORED);
            INSERT r (net) VALUES (9.99);
            ALTER TABLE c ADD at DATETIME DEFAULT CURRENT_TIMESTAMP;
        """)
        source("USE s; UPDATE z SET id = id + 2; SET binlog_format = STATEMENT; INSERT o.sums SELECT COUNT(*) FROM z")
        source("USE s; UPDATE p SET a = 7 WHERE id = 1")
        source("USE s; DELETE p, c FROM p JOIN c USING (g) WHERE p.id = 2 AND c.id = 2")
        copy.catch_up()
        for db in source, target:
            db("SET sql_log_bin = 0; INSERT s.e VALUES ()")
        copy.assert_equal()

        if kind is MariaDb:
            source("XA COMMIT 'own'")
            copy.error("commits an XA transaction")


def test_the_check_names_a_definition_that_the_target_cannot_read():
    with started() as cluster:
        source, target = MariaDb(cluster, "source"), MySql8(cluster, "target", "--server-id=2")
        connect(cluster, source, target)
        source("CREATE DATABASE s; CREATE TABLE s.t (id INT PRIMARY KEY, day DATE DEFAULT CURDATE())")

        copy = Copy(cluster, source, target, "s")
        copy.write()
        has(copy.command("check").stdout, "curdate()", "create `s`.`t` yourself")
