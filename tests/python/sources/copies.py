"""A task from one real server into another, and whether their tables are equal."""

import json
import pathlib
import subprocess
from typing import Any

from databases import Database, MariaDb
from members import run, wait_until
from migration import Migration

# What a task pauses with after a worker has died in an ALTER of a session that is not strict.
LOST_WARNINGS = "its warnings are lost"


def contents(db: Database, schema: str) -> dict[str, list[list[str]]]:
    """Each table's columns, and then its rows in hex. Quorate has no part in reading them."""
    # A join would mix up tables whose names differ only in case.
    within = f"WHERE TABLE_SCHEMA = '{schema}'"
    tables = db(f"SELECT TABLE_NAME FROM information_schema.TABLES {within} AND TABLE_TYPE = 'BASE TABLE'")
    query = f"SELECT TABLE_NAME, COLUMN_NAME, DATA_TYPE FROM information_schema.COLUMNS {within}"
    listed = [row for row in db(f"{query} ORDER BY ORDINAL_POSITION") if row[:1] in tables]

    columns: dict[str, list[str]] = {}
    for table, name, kind in listed:
        quoted = f"`{name.replace('`', '``')}`"
        exact = {"float": f"{quoted} + 0e0", "enum": f"CONCAT({quoted} + 0, {quoted})"}.get(kind, quoted)
        columns.setdefault(table, []).append(f"HEX(CAST({exact} AS BINARY))")

    def rows(table: str) -> list[list[str]]:
        query = f"SELECT {', '.join(columns[table])} FROM `{schema}`.`{table.replace('`', '``')}`"
        return sorted(db(f"SET time_zone = '+00:00'; {query}"))

    return {
        table: [[f"{name} {kind}" for own, name, kind in listed if own == table], *rows(table)] for table in columns
    }


def difference(column: str, wanted: str, found: str) -> str:
    pairs = enumerate(zip(wanted, found, strict=False))
    start = max(0, next((place for place, (one, other) in pairs if one != other), 0) // 2 * 2 - 60)
    return f"{column}, from digit {start}: {wanted[start:]:.160} is {found[start:]:.160}"


class Copy:
    """The task `name`, which copies the schema of that name from the source db."""

    def __init__(self, cluster: Migration, source: Database, target: Database, name: str) -> None:
        self.cluster = cluster
        self.source = source
        self.target = target
        self.name = name
        # The schema that a route leads to, and the tables that the task leaves out or lets differ.
        self.routed = name
        self.apart: tuple[str, ...] = ()
        self.files = f"{name}.json db.json"

    def write(self, instance: dict[str, object] | None = None, **keys: object) -> None:
        """Writes the file of the task."""
        task = {
            "name": self.name,
            "task-mode": "all",
            "target-database": self.target.login(),
            "mysql-instances": [{"source-id": "db", "block-allow-list": "own", **(instance or {})}],
            "block-allow-list": {"own": {"do-dbs": [self.name]}},
            **{key.replace("_", "-"): value for key, value in keys.items()},
        }
        pathlib.Path(f"{self.name}.json").write_text(json.dumps(task))

    def start(self, instance: dict[str, object] | None = None, **keys: object) -> None:
        self.write(instance, **keys)
        self.cluster(f"task start {self.name}.json --timeout 30s")

    def submit(self, instance: dict[str, object] | None = None, **keys: object) -> None:
        """Starts the task without waiting: it may pause soon, or the test must meet it early in its load."""
        self.write(instance, **keys)
        self.cluster(f"task start {self.name}.json --no-wait")

    def cannot_start(self, text: str, **keys: object) -> None:
        """Starts a task that pauses at an error with this text before it copies a row."""
        self.write(**keys)
        assert text in self.cluster(f"task start {self.name}.json --timeout 30s", code=1)
        self.error(text)

    def command(self, verb: str, *flags: str) -> subprocess.CompletedProcess[str]:
        """Runs `task check`, `verify` or `cutover`."""
        return run(*self.cluster.words, "task", verb, *self.files.split(), *flags, check=False, seconds=180)

    def status(self) -> dict[str, Any]:
        (status,) = self.cluster.json(f"task status {self.name} -s db")["subtasks"]
        return dict(status)

    def running_status(self, passing: tuple[str, ...]) -> dict[str, Any]:
        """Fails at an error that has none of the `passing` texts. Resumes after `LOST_WARNINGS`, if that is one."""
        status = self.status()
        assert not status["error"] or any(text in status["error"] for text in passing), status["error"]

        if LOST_WARNINGS in (status["error"] or ""):
            self.cluster(f"task resume {self.name} --no-wait")
        return status

    def error(self, text: str) -> str:
        """Waits until the task has paused at an error with this text."""
        return str(self.cluster.row(f"task status {self.name}", stage="Paused", error=text)["error"])

    def catch_up(self, passing: tuple[str, ...] = (), seconds: float = 120) -> None:
        """Waits until the target has all that was committed. Fails at an error that has none of the `passing` texts."""
        self.source("CREATE DATABASE IF NOT EXISTS no_table; DROP DATABASE no_table")
        end = self.source.position()

        def has_all() -> bool:
            status = self.running_status(passing)
            return bool(status["unit"] == "sync" and status["position"] == end)

        wait_until(f"task {self.name} is at {end}", has_all, seconds)

    def assert_equal(self, passing: tuple[str, ...] = ()) -> None:
        self.catch_up(passing)
        wanted, found = (
            {table: rows for table, rows in contents(db, schema).items() if table not in self.apart}
            for db, schema in ((self.source, self.name), (self.target, self.routed))
        )

        assert wanted and sorted(found) == sorted(wanted)
        for table, rows in wanted.items():
            assert (found[table][0], len(found[table])) == (rows[0], len(rows)), table
            pairs = (zip(rows[0], *pair, strict=True) for pair in zip(rows, found[table], strict=True))
            wrong = [difference(*cell) for row in pairs for cell in row if cell[1] != cell[2]]
            assert not wrong, f"{table}: {wrong[:5]}"


def connect(cluster: Migration, source: Database, target: Database, **keys: object) -> None:
    """Makes `source` the source db, whose file is db.json."""
    source.add_admin()
    target.add_admin()
    pathlib.Path("db.json").write_text(source.file(**keys))
    cluster("source create db.json --connect")


def gtid_flags(kind: type[Database]) -> list[str]:
    return ["--log-slave-updates"] if kind is MariaDb else ["--gtid-mode=ON", "--enforce-gtid-consistency=ON"]
