"""Schemas and tables whose names differ only in case, which are created, renamed, routed and dropped at random."""

import itertools
import random

from trials import Trial

Name = tuple[str, str]

TABLES = ["users", "Users", "USERS", "äb", "Äb", "οδοσ", "ΟΔΟΣ", "log", "Log"]
CAUSE = "only in case"
STEPS = 30


def folded(name: Name) -> Name:
    """Servers fold each letter by itself, so that no sigma becomes a final one."""
    schema, table = ("".join(map(str.lower, part)) for part in name)
    return schema, table


class Spellings:
    def __init__(self, dice: random.Random, folds: tuple[int, int]) -> None:
        self.dice = dice
        self.source_folds, self.target_folds = folds
        self.is_case_sensitive = dice.random() < 0.5
        self.routed_schema = dice.choice([None, "$r", "$R"])
        self.numbers = itertools.count()
        self.tables: list[Name] = []
        self.names = list(dict.fromkeys(map(self.stored, itertools.product(["$s", "$S"], TABLES))))

    def stored(self, name: Name) -> Name:
        return folded(name) if self.source_folds else name

    def rules(self) -> dict[str, object]:
        route = {"schema-pattern": "$s", "target-schema": self.routed_schema}
        of_log = {"schema-pattern": "*", "table-pattern": "log", "events": ["all"], "action": "Ignore"}
        return {
            "case-sensitive": self.is_case_sensitive,
            "block-allow-list": {
                "own": {"do-dbs": ["$s", "$S"], "ignore-tables": [{"db-name": "*", "tbl-name": "log"}]}
            },
            "routes": {"schema": route} if self.routed_schema else {},
            # A filter must not catch the other spelling either.
            "filters": {"log": of_log},
        }

    def route(self, schema: str, table: str) -> Name | None:
        seen = (schema, table) if self.is_case_sensitive else folded((schema, table))
        if seen[1] == "log":
            return None
        name = (self.routed_schema if self.routed_schema and seen[0] == "$s" else schema, table)
        return folded(name) if self.target_folds else name

    def unused(self, collides: bool) -> list[Name]:
        """Names that the source does not have, and whose place in the target is taken, or is not."""
        taken = {self.route(*name) for name in self.tables} - {None}
        return [name for name in self.names if name not in self.tables and (self.route(*name) in taken) == collides]

    def sql(self, name: Name) -> str:
        return ".".join(self.dice.choice([part, part.upper()]) if self.source_folds else part for part in name)

    def insert(self, name: Name) -> str:
        return f"INSERT {self.sql(name)} (id) VALUES ({next(self.numbers)});\n"

    def create(self, name: Name) -> str:
        self.tables.append(name)
        return f"CREATE TABLE {self.sql(name)} (id INT PRIMARY KEY);\n{self.insert(name)}"

    def move(self) -> str:
        """Renames a table, often to another spelling. None enters or leaves the task."""
        old = self.tables.pop(self.dice.randrange(len(self.tables)))
        free = [it for it in self.unused(False) if it != old and bool(self.route(*it)) == bool(self.route(*old))]
        respelled = [it for it in free if folded(it) == folded(old)]
        self.tables.append(self.dice.choice(free + 3 * respelled or [old]))
        return f"{self.sql(old)} TO {self.sql(self.tables[-1])}"

    def cascade(self) -> str:
        """Gives each table a child for a moment, and keeps what a cascade has left of that."""
        # In the name of a parent, MariaDB folds only ASCII.
        spelled = (self.sql(name) if name[1].isascii() else ".".join(name) for name in self.tables if self.route(*name))
        parents = {f"c{next(self.numbers)}": parent for parent in spelled}
        steps = [
            "CREATE TABLE {0} (id INT, CONSTRAINT {0} FOREIGN KEY (id) REFERENCES {1} (id) ON DELETE CASCADE);\n",
            "INSERT {0} SELECT id FROM {1}; DELETE FROM {1} LIMIT 1;\n",
            "ALTER TABLE {0} DROP FOREIGN KEY {0};\n",
        ]
        return "".join(step.format(*pair) for step in steps for pair in parents.items())

    def step(self) -> str:
        dice = self.dice
        if self.unused(False) and (len(self.tables) < 3 or dice.random() < 0.15):
            return self.create(dice.choice(self.unused(False)))

        name = dice.choice(self.tables)
        match dice.randrange(8):
            case 0 | 1:
                moves = [self.move() for _ in range(dice.randint(1, 3))]
                # A table that has found no free name stays.
                moves = [it for it in moves if len({self.stored(("", part)) for part in it.split(" TO ")}) == 2]
                return f"RENAME TABLE {', '.join(moves)};\n" if moves else ""
            case 2:
                more = dice.choice(["", f"ADD c{next(self.numbers)} INT,"])
                return f"ALTER TABLE {self.move().replace(' TO ', f' {more} RENAME ')};\n"
            case 3:
                dropped = dice.sample(self.names, 3)
                self.tables = [it for it in self.tables if it not in dropped]
                return f"DROP TABLE IF EXISTS {', '.join(map(self.sql, dropped))};\n"
            case 4:
                schema, table = self.sql(name).split(".")
                return f"USE {schema}; TRUNCATE {table}; USE $s;\n{self.insert(name)}"
            case _:
                return self.insert(name)

    def collision(self) -> str:
        if not (names := self.unused(True)):
            return ""

        new = self.dice.choice(names)
        ways = [
            f"CREATE TABLE {self.sql(new)} (id INT PRIMARY KEY);",
            f"CREATE TABLE {self.sql(new)} SELECT -1 AS id;",
            f"RENAME TABLE spare TO {self.sql(new)};",
            f"ALTER TABLE spare RENAME {self.sql(new)};",
        ]
        return self.dice.choice(ways) + self.insert(new)


def trial(seed: int, folds: tuple[int, int]) -> Trial:
    names = Spellings(random.Random(seed), folds)
    made = Trial(f"seed {seed}", rules=names.rules(), route=names.route)
    made.loaded = "CREATE DATABASE IF NOT EXISTS $S; CREATE TABLE spare (id INT PRIMARY KEY);\n"
    made.loaded += "".join(names.step() for _ in range(5))

    if seed % 4 == 0 and (collision := names.collision()):
        made.loaded += collision
        made.may_pause = CAUSE
        return made

    made.synced = "".join(names.step() for _ in range(STEPS)) + names.cascade()
    if collision := names.collision():
        made.fatal = (collision, CAUSE)
    return made
