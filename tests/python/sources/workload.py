"""Random tables of every type, and random changes of their rows and definitions."""

import itertools
import random
from dataclasses import dataclass

from columns import Column, Columns

# The expression of each kind of key, for a number. Tables of the last kind have none.
KEYS = {
    "k INT NOT NULL, PRIMARY KEY (k)": "{}",
    "k BIGINT NOT NULL AUTO_INCREMENT, UNIQUE KEY (k)": "{}",
    "k VARCHAR(20) COLLATE latin1_german2_ci, PRIMARY KEY (k)": r"CONCAT(ELT({0} % 3 + 1, 'ä', 'B', '\'\\'), {0})",
    "k DATETIME(3), part INT DEFAULT 7, PRIMARY KEY (part, k)": "'2020-01-01' + INTERVAL {} DAY",
    "k INT": "{} % 7",
}
IDS = 120
FAMILY = """
CREATE TABLE parent (id INT PRIMARY KEY, code INT UNIQUE, twice INT AS (code * 2) STORED,
    next INT AS (code + 1) VIRTUAL, changed TIMESTAMP(6) NOT NULL DEFAULT NOW(6) ON UPDATE NOW(6));
CREATE TABLE a_child (id INT, parent INT, PRIMARY KEY (parent, id),
    FOREIGN KEY (parent) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE CASCADE);
CREATE TABLE orphan (id INT PRIMARY KEY, parent INT,
    FOREIGN KEY (parent) REFERENCES parent (id) ON DELETE SET NULL ON UPDATE SET NULL);
CREATE TABLE tree (id INT PRIMARY KEY, up INT, FOREIGN KEY (up) REFERENCES tree (id) ON DELETE CASCADE);
CREATE TABLE left_out (id INT) ENGINE = MyISAM;
CREATE TABLE archive (id INT PRIMARY KEY);
"""
# What another connection may have set.
SETTINGS = [
    "auto_increment_increment = 3",
    "sql_quote_show_create = 0",
    "sql_select_limit = 1",
    "explicit_defaults_for_timestamp = OFF",
    "collation_server = latin2_bin",
    "lc_time_names = de_DE",
]


@dataclass
class Table:
    key: str
    columns: dict[str, Column]


class Workload:
    def __init__(self, dice: random.Random, columns: Columns) -> None:
        self.dice = dice
        self.kinds = columns.every_kind()
        self.numbers = itertools.count()
        self.tables: dict[str, Table] = {}
        # The rows that the table archive has ever had.
        self.archived = 0

    def beginning(self) -> str:
        """Creates and fills tables that have one column of each kind between them."""
        kinds = self.dice.sample(self.kinds, len(self.kinds))
        statements = [FAMILY, *(self.create(kinds[number::10]) for number in range(10))]

        statements += [self.insert(name) for name in self.tables for _ in range(8)]
        statements += [self.family() for _ in range(300)]
        return "".join(statements)

    def create(self, kinds: list[Column]) -> str:
        name = f"t{next(self.numbers)}"
        key = self.dice.choice(list(KEYS))
        self.tables[name] = Table(KEYS[key], {f"c{next(self.numbers)}": kind for kind in kinds})

        listed = ", ".join(f"{column} {kind.type}" for column, kind in self.tables[name].columns.items())
        return f"CREATE TABLE {name} ({listed}, {key});"

    def value(self, kind: Column) -> str:
        return "NULL" if self.dice.random() < 0.1 else kind.value()

    def some_key(self, name: str) -> str:
        return self.tables[name].key.format(self.dice.randrange(IDS))

    def insert(self, name: str) -> str:
        columns = self.tables[name].columns
        rows = (f"({', '.join([self.some_key(name), *map(self.value, columns.values())])})" for _ in range(12))
        return f"REPLACE INTO {name} ({', '.join(['k', *columns])}) VALUES {', '.join(rows)};"

    def change(self, name: str) -> str:
        columns = self.tables[name].columns
        changes = [f"{column} = {self.value(kind)}" for column, kind in columns.items() if self.dice.random() < 0.4]
        one = self.dice.choice(list(columns))
        keys = [self.some_key(name) for _ in range(8)]
        some = f"k >= {self.some_key(name)} LIMIT {self.dice.randint(1, 5)}"

        return self.dice.choice(
            [
                self.insert(name),
                f"UPDATE {name} SET {', '.join(['k = k', *changes])} WHERE {some};",
                # Updates that differ only in their values are merged.
                "".join(f"UPDATE {name} SET {one} = {self.value(columns[one])} WHERE k = {key};" for key in keys),
                f"UPDATE IGNORE {name} SET k = {self.some_key(name)} WHERE {some};",
                f"DELETE FROM {name} WHERE {some};",
            ]
        )

    def family(self) -> str:
        """A change of the tables that have foreign keys."""
        one, other = self.dice.randrange(30), self.dice.randrange(30)
        inserts = [
            f"INSERT IGNORE INTO parent (id, code) VALUES ({one}, {other});",
            f"INSERT IGNORE INTO a_child VALUES ({one}, {other});",
            f"INSERT IGNORE INTO orphan VALUES ({one}, {other});",
            f"INSERT IGNORE INTO tree VALUES ({one}, IF({other} < {one}, {other}, NULL));",
        ]
        changes = [
            f"SET @taken = {one} IN (SELECT id FROM parent);"
            f"UPDATE parent SET id = {one} WHERE id = {other} AND NOT @taken;",
            f"UPDATE IGNORE parent SET code = {one} WHERE id = {other};",
            f"DELETE FROM parent WHERE id = {one};",
            f"DELETE FROM tree WHERE id = {one};",
        ]
        return self.dice.choice(inserts * 2 + changes)

    def transaction(self) -> str:
        first, undone, last = (self.change(self.dice.choice(list(self.tables))) for _ in range(3))
        return f"BEGIN; {first} SAVEPOINT p; {undone} ROLLBACK TO p; {self.family()} {last} {self.family()} COMMIT;"

    def definition(self) -> str:
        name = self.dice.choice(list(self.tables))
        columns = self.tables[name].columns
        new = f"n{next(self.numbers)}"

        match self.dice.randrange(12):
            case 0:
                return self.create(self.dice.sample(self.kinds, 3))
            case 1 if len(self.tables) > 4:
                del self.tables[name]
                return f"DROP TABLE {name};"
            case 2:
                self.tables[new] = self.tables.pop(name)
                return f"RENAME TABLE {name} TO {new};"
            case 3:
                return f"TRUNCATE {name};"
            case 4 if len(columns) > 2:
                return f"ALTER TABLE {name} DROP COLUMN {columns.popitem()[0]};"
            case 5:
                self.tables[new] = Table(self.tables[name].key, dict(columns))
                copy = f"INSERT INTO {new} SELECT * FROM {name}"
                return (
                    f"CREATE TABLE {new} LIKE {name}; SET sql_mode = NO_AUTO_VALUE_ON_ZERO; {copy}; SET sql_mode = '';"
                )
            case 6:
                zone = self.dice.choice(["+05:30", "-08:00"])
                column = f"{new} DATETIME(6) NOT NULL DEFAULT NOW(6)"
                return f"SET time_zone = '{zone}'; ALTER TABLE {name} ADD {column}; SET time_zone = '+00:00';"
            case 7:
                return f"""SET sql_mode = 'ANSI_QUOTES'; CREATE INDEX "{new}" ON "{name}" (k); SET sql_mode = '';"""
            case 8:
                shadow, trash = (f"_{name}_{end}" for end in self.dice.choice([("gho", "del"), ("new", "old")]))
                return (
                    f"CREATE TABLE {shadow} LIKE {name}; ALTER TABLE {shadow} ADD {new} INT DEFAULT 7;"
                    f"SET sql_mode = NO_AUTO_VALUE_ON_ZERO; INSERT INTO {shadow} SELECT *, 7 FROM {name};"
                    f"SET sql_mode = ''; RENAME TABLE {name} TO {trash}, {shadow} TO {name}; DROP TABLE {trash};"
                )
            case 9:
                action = self.dice.choice(["CASCADE", "SET NULL"])
                key = f"FOREIGN KEY (up) REFERENCES parent (id) ON DELETE {action} ON UPDATE {action}"
                return (
                    f"CREATE TABLE {new} (id INT PRIMARY KEY, up INT); INSERT INTO {new} SELECT id, id FROM parent;"
                    f"CREATE TABLE {new}_leaf (id INT, FOREIGN KEY (id) REFERENCES {new} (id) ON DELETE CASCADE);"
                    f"INSERT INTO {new}_leaf SELECT id FROM {new}; ALTER TABLE {new} ADD {key};"
                )
            case _:
                columns[new] = self.dice.choice(self.kinds)
                return f"ALTER TABLE {name} ADD {new} {columns[new].type} FIRST;"

    def archive(self) -> str:
        """A row that only the target keeps."""
        self.archived += 1
        return f"INSERT INTO archive VALUES ({self.archived}); {self.dice.choice(['DELETE FROM', 'TRUNCATE'])} archive;"

    def round(self) -> str:
        steps = [self.definition if self.dice.random() < 0.2 else self.transaction for _ in range(12)]
        return f"SET {self.dice.choice(SETTINGS)}; INSERT INTO left_out VALUES (1);" + "".join(step() for step in steps)
