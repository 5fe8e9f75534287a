"""`task verify` names each damage of a target under load, and never calls equal what it has not read.

`COPY_SEEDS=100..120 cargo xtask mariadb -- -k damage` tries other seeds.
"""

import json
import os
import pathlib
import random

import pytest
from copies import Copy, connect, gtid_flags
from databases import MariaDb, MySql8
from fleet import has
from migration import started

pytestmark = pytest.mark.stage("mariadb")

SEEDS = range(*map(int, os.environ.get("COPY_SEEDS", "0..2").split("..")))
ROWS = 40
# The writer changes `visits` of the rows up to here.
BUSY_ROWS = 20
# For each column: its type at the source, a wider one, its value, and a damage that is hard to see.
COLUMNS = {
    "amount": ("DECIMAL(9, 2)", "DECIMAL(12, 4)", "1.50", "amount + 0.0001"),
    "at": ("DATETIME", "DATETIME(6)", "'2024-01-01'", "at + INTERVAL 1 MICROSECOND"),
    "note": ("VARCHAR(9) CHARSET latin1", "TEXT CHARSET utf8mb4", "'grün'", "'Grün '"),
    "ratio": ("FLOAT", "DOUBLE", "0.1", "0.1"),
    "state": ("ENUM('a')", "ENUM('a', 'b')", "'a'", "'b'"),
    "bytes": ("VARBINARY(4)", "BLOB", "''", "NULL"),
}
ROUTES = {
    "shards": {"schema-pattern": "s", "table-pattern": "t?", "target-schema": "m", "target-table": "merged"},
    "rest": {"schema-pattern": "s", "target-schema": "m"},
}


def fill(source, target):
    """Two shards, of which the second has one more column, and a table without a key."""
    narrow, wide = (", ".join(f"{name} {kinds[side]}" for name, kinds in COLUMNS.items()) for side in (0, 1))
    values = ", ".join(value for _, _, value, _ in COLUMNS.values())

    source("CREATE DATABASE s COLLATE utf8mb4_bin")
    for shard in 1, 2:
        rows = ", ".join(f"({number}, 0, {values})" for number in range(shard, ROWS + 1, 2))
        source(f"CREATE TABLE s.t{shard} (id INT PRIMARY KEY, visits INT, {narrow}); INSERT s.t{shard} VALUES {rows}")
    source("ALTER TABLE s.t2 ADD own INT DEFAULT 7; CREATE TABLE s.heap (n INT); INSERT s.heap VALUES (1), (1), (2)")
    target(f"CREATE DATABASE m; CREATE TABLE m.merged (id BIGINT PRIMARY KEY, visits INT, {wide}, own INT)")


def damages(dice):
    """Each with what undoes it, and what is to be said about it."""
    cells = [(name, value, damage) for name, (_, _, value, damage) in COLUMNS.items()]
    for name, value, damage in [*dice.sample(cells, 3), ("own", 7, 8)]:
        row = dice.randrange(2, BUSY_ROWS, 2 if name == "own" else 1)
        right = f"CAST({value} AS FLOAT)" if name == "ratio" else value
        update = f"UPDATE merged SET {name} = {{}} WHERE id = {row}"
        yield update.format(damage), update.format(right), f"id={row} has other values"

    row = dice.randrange(BUSY_ROWS + 1, ROWS)
    yield (
        f"CREATE TABLE kept AS SELECT * FROM merged WHERE id = {row}; DELETE FROM merged WHERE id = {row}",
        "INSERT merged SELECT * FROM kept; DROP TABLE kept",
        f"id={row} is missing",
    )
    yield f"INSERT merged (id) VALUES (-{row})", "DELETE FROM merged WHERE id < 0", f"id=-{row} is only in the target"
    yield "DELETE FROM heap WHERE n = 1 LIMIT 1", "INSERT heap VALUES (1)", "n=1 is missing"
    yield "RENAME TABLE heap TO gone", "RENAME TABLE gone TO heap", "no such table"
    yield "ALTER TABLE heap CHANGE n m INT", "ALTER TABLE heap CHANGE m n INT", "has no column n"


@pytest.mark.parametrize("kind", [MariaDb, MySql8])
def test_each_damage_is_named_under_load(kind):
    with started() as cluster:
        source, target = kind(cluster, "source", *gtid_flags(kind)), MariaDb(cluster, "target", "--server-id=2")
        connect(cluster, source, target, enable_gtid=kind is MySql8)
        fill(source, target)
        cluster.worker("w")
        copy = Copy(cluster, source, target, "s")
        copy.start({"route-rules": list(ROUTES)}, routes=ROUTES)
        copy.catch_up()

        visit = "; ".join(f"UPDATE s.t{shard} SET visits = visits + 1 WHERE id <= {BUSY_ROWS}" for shard in (1, 2))
        with source.repeating(f"{visit}; DO SLEEP(0.01)"):
            for seed in SEEDS:
                for damage, undo, said in damages(random.Random(seed)):
                    target(f"USE m; {damage}")
                    verified = copy.command("verify", "--output=json")
                    named = [row for table in json.loads(verified.stdout)["tables"] for row in table["differences"]]
                    assert verified.returncode == 1 and len(named) == 1 and said in named[0], (seed, verified)
                    target(f"USE m; {undo}")

                has(cluster(f"task verify {copy.files}"), f"`merged`: {ROWS} rows are equal")


def test_a_difference_is_undecided_only_while_the_task_has_changes_to_apply(copy):
    copy.start()
    copy.catch_up()
    copy.cluster("task pause s")
    copy.target("UPDATE s.t SET v = 'wrong' WHERE id = 1")
    copy.source("CREATE DATABASE other; FLUSH LOGS; CREATE TABLE other.t AS SELECT 1 AS n")
    assert copy.command("verify").returncode == 1

    copy.source("DELETE FROM s.t WHERE id = 2")
    verified = copy.command("verify")
    assert verified.returncode == 4
    has(verified.stdout, "undecided: the task is at", "id=1 has other values", "id=2 is only in")


def test_what_the_user_cannot_see_is_not_equal(copy):
    copy.source("CREATE DATABASE billing; CREATE TABLE billing.t LIKE s.t; CREATE TABLE s.hidden LIKE s.t")
    copy.source("CREATE USER narrow IDENTIFIED BY 'secret'; GRANT SELECT ON s.t TO narrow")
    copy.source("GRANT REPLICATION CLIENT, REPLICATION SLAVE ON *.* TO narrow")
    copy.start(block_allow_list={"own": {"do-dbs": ["s", "billing"]}})
    copy.catch_up()

    pathlib.Path("narrow.json").write_text(json.dumps({"source-id": "db", "from": copy.source.login(user="narrow")}))
    copy.files = "s.json narrow.json"
    for verb, code in ("verify", 4), ("check", 1):
        done = copy.command(verb)
        assert done.returncode == code
        has(done.stdout, "SELECT on `billing`.`*`", "SELECT on `s`.`*`")


def test_a_name_that_the_source_lacks_is_undecided(copy):
    copy.start(block_allow_list={"own": {"do-dbs": ["s", "biling"]}})
    copy.catch_up()

    verified = copy.command("verify")
    assert verified.returncode == 4 and "the source has no `biling`" in verified.stdout


def test_a_large_table_without_a_key_is_compared_whole(copy):
    copy.source("USE s; CREATE TABLE heap AS SELECT seq FROM seq_1_to_120000")
    copy.start()
    copy.catch_up()

    copy.target("DELETE FROM s.heap WHERE seq = 7")
    has(copy.command("verify").stdout, "1 of 120000 rows differ", "seq=7 is missing")
