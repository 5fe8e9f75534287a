"""Every type, in every format of the log, reaches the target as SELECT gives it.

`SQL_SEEDS=100..200 cargo xtask mariadb -- -k random_tables` tries other seeds.
"""

import collections
import os
import random

import pytest
from columns import Columns
from databases import MariaDb, MySql
from migration import started

pytestmark = pytest.mark.stage("mariadb")

SEEDS = range(*map(int, os.environ.get("SQL_SEEDS", "0..12").split("..")))
TABLES, ROWS = 8, 12
ENGINES = ["ENGINE = InnoDB ROW_FORMAT = DYNAMIC", "ENGINE = InnoDB ROW_FORMAT = COMPRESSED", "ENGINE = MyISAM"]
# Each seed has one value of each.
SETTINGS = {
    MariaDb: {"log_bin_compress": ["ON", "OFF"], "column_compression_zlib_wrap": ["ON", "OFF"]},
    MySql: {"binlog_transaction_compression": ["ON", "OFF"], "binlog_rows_query_log_events": ["ON", "OFF"]},
}
OF_BOTH = {"binlog_checksum": ["CRC32", "NONE"], "binlog_row_metadata": ["FULL", "MINIMAL"]}
LENIENT = "SET sql_mode = '', time_zone = '+00:00', innodb_strict_mode = OFF; USE s;"


def collations_of(db):
    table = "COLLATION_CHARACTER_SET_APPLICABILITY"
    name = "FULL_COLLATION_NAME" if isinstance(db, MariaDb) else "COLLATION_NAME"
    found = collections.defaultdict(list)
    for charset, collation in db(f"SELECT CHARACTER_SET_NAME, {name} FROM information_schema.{table} ORDER BY 1, 2"):
        found[charset].append(collation)
    del found["binary"]
    return found


def random_change(dice, table, columns, is_insert):
    def value(column):
        return "NULL" if dice.random() < 0.1 else column.value()

    if is_insert:
        rows = (f"({', '.join([str(key), *map(value, columns)])})" for key in range(ROWS))
        return f"INSERT INTO {table} VALUES {', '.join(rows)};"

    changes = (f"c{place} = {value(column)}" for place, column in enumerate(columns) if dice.random() < 0.7)
    update = f"UPDATE {table} SET {', '.join(['id = id', *changes])} WHERE id % 3 = {dice.randrange(3)};"
    return f"BEGIN; {update} DELETE FROM {table} WHERE id = {dice.randrange(ROWS)}; COMMIT;"


def replayed(lines, table):
    """The rows that the lines lead to, by their keys. Each is a list of its values."""

    def in_order(row):
        return row and [row[name] for name in sorted(row, key=lambda it: -1 if it == "id" else int(it[1:]))]

    rows = {}
    for line in (it for it in lines if it.get("table") == table):
        before, after = in_order(line["before"]), in_order(line["after"])
        if before:
            assert rows.pop(before[0]) == before, "a row is not as the last change left it"
        if after:
            rows[after[0]] = after
    return rows


def differences(db, table, columns, lines):
    parts = [part.format(f"c{place}") for place, column in enumerate(columns) for part in column.selected]
    selected = db(f"{LENIENT} SELECT id, {', '.join(f'HEX(CAST({part} AS BINARY))' for part in parts)} FROM {table}")
    copied = replayed(lines, table)
    assert sorted(copied) == sorted(int(row[0]) for row in selected), table

    for key, *cells in selected:
        for column, found in zip(columns, copied[int(key)][1:], strict=True):
            own = [cells.pop(0) for _ in column.selected]
            is_null = own[0] == "NULL"
            if is_null != (found is None) or not (is_null or column.fits(found, *map(bytes.fromhex, own))):
                yield f"{column.type:.80}: the target has {found!r:.200}, SELECT {[bytes.fromhex(own[0])]!r:.200}"


@pytest.mark.parametrize("kind", [MariaDb, MySql])
def test_random_tables_are_copied_as_select_gives_them(kind):
    with started() as cluster:
        db = kind(cluster)
        db.follow()
        collations = collations_of(db)
        assert len(collations) >= 38

        for seed in SEEDS:
            dice = random.Random(seed)
            settings = {name: dice.choice(values) for name, values in (SETTINGS[kind] | OF_BOTH).items()}
            db("".join(f"SET GLOBAL {name} = '{value}';" for name, value in settings.items()))

            columns = Columns(dice, kind is MariaDb, collations).every_kind()
            dice.shuffle(columns)
            tables = {f"t{seed}_{number}": columns[number::TABLES] for number in range(TABLES)}
            for table, own in tables.items():
                listed = ", ".join(f"c{place} {column.type}" for place, column in enumerate(own))
                db(f"{LENIENT} CREATE TABLE {table} (id INT PRIMARY KEY, {listed}) {dice.choice(ENGINES)}")

            for is_insert in (True, False, False):
                db(LENIENT + "".join(random_change(dice, *it, is_insert) for it in tables.items()))
                lines = db.copied()
                wrong = [line for it in tables.items() for line in differences(db, *it, lines)]
                assert not wrong, f"seed {seed} with {settings}:\n" + "\n".join(wrong[:30])
