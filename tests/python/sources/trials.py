"""Many small migrations between two real servers. Each must end with equal data, or pause and name the cause.

`TRIAL_SEEDS=100..200 cargo xtask mariadb -- -k test_peers` tries other seeds.
"""

import contextlib
import decimal
import itertools
import json
import os
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from copies import Copy, connect, contents
from databases import Database
from members import run, wait_until
from migration import Migration, started

# Each task reads the whole log, and has several connections.
AT_ONCE = 6
# The defaults of MariaDB and MySQL differ, and MariaDB lacks MySQL's.
FLAGS = ("--character-set-server=utf8mb4", "--collation-server=utf8mb4_general_ci", "--default-time-zone=+00:00")
# A task pauses with this although its data is equal, so it is resumed and compared.
MISREAD = "JSON functions round long numbers"

Tables = dict[tuple[str, str], list[list[str]]]


def seeds(count: int) -> range:
    return range(*map(int, os.environ.get("TRIAL_SEEDS", f"0..{count}").split("..")))


@dataclass
class Trial:
    """In all texts, `$s` stands for a schema of the trial's own, `$S` for that in upper case, and `$r` for another."""

    label: str
    # What the source runs before the task starts, and what it runs during the sync.
    loaded: str = ""
    synced: str = ""
    # What the target runs before the task starts.
    prepared: str = ""
    # A pattern for the cause of a pause. Without one, everything must be applied.
    may_pause: str = ""
    # What the source runs last, and the cause with which the task must then pause before it changes anything.
    fatal: tuple[str, str] | None = None
    # A pattern for the errors with which the source may refuse some statements.
    refusals: str = "^$"
    # Whether `task verify` must find equal data too.
    is_verified: bool = False
    # Keys of the task file, and the name that they give to a table in the target. `None`: they leave it out.
    rules: dict[str, object] = field(default_factory=dict)
    route: Callable[[str, str], tuple[str, str] | None] = lambda schema, table: (schema, table)


def value(column: str, digits: str) -> str:
    """A value without what depends on the type or the server that prints it."""
    if digits == "NULL":
        return digits

    kind, text = column.split()[-1], bytes.fromhex(digits).decode("latin1")
    if kind in ("float", "double"):
        return repr(float(text) + 0)
    if re.fullmatch("decimal|(tiny|small|medium|big)?int", kind):
        return f"{decimal.Decimal(text):.38f}".rstrip("0")
    if kind.startswith(("date", "time")):
        return (text.rstrip("0").rstrip(".") if "." in text else text).removesuffix(" 00:00:00")
    return repr(text)


class Attempt(Copy):
    def __init__(self, pair: "Pair", trial: Trial) -> None:
        super().__init__(pair.cluster, pair.source, pair.target, f"s{next(pair.numbers)}")
        self.trial = trial
        self.fold: Callable[[str], str] = str.lower if pair.target_folds else str
        self.schemas = {"$s": self.name, "$S": self.name.upper(), "$r": f"r{self.name}", "$R": f"R{self.name}"}

    def spelled(self, text: str) -> str:
        return re.sub(r"\$[sSrR]", lambda found: self.schemas[found[0]], text)

    def run(self, db: Database, sql: str) -> None:
        script = self.spelled(f"CREATE DATABASE IF NOT EXISTS $s; USE $s;\n{sql}")
        said = run(*db.words(), "--force", "--comments", stdin=script, check=False, seconds=180).stderr
        errors = [line for line in re.findall("(?m)^ERROR.*", said) if not re.search(self.trial.refusals, line)]
        assert not errors, f"{self.trial.label}: {errors}"

    def begin(self) -> None:
        self.run(self.source, self.trial.loaded)
        if self.trial.prepared:
            self.run(self.target, self.trial.prepared)

        rules = json.loads(self.spelled(json.dumps(self.trial.rules)))
        used = {"route-rules": list(rules.get("routes", [])), "filter-rules": list(rules.get("filters", []))}
        self.submit({**used, "loader": {"pool-size": 1}}, **rules)

    def settle(self, end: str) -> str:
        """Waits until the task is at this position, or has paused. Returns its error."""

        def look() -> list[str] | None:
            status = self.status()
            if MISREAD in (status["error"] or ""):
                self.cluster(f"task resume {self.name} --no-wait")
                return None
            # Tasks that share a target may deadlock there. The worker must get past that by itself.
            if "ERROR 1213" in (status["error"] or ""):
                return None
            is_settled = status["error"] or (status["unit"] == "sync" and status["position"] == end)
            return [status["error"] or ""] if is_settled else None

        return wait_until(f"{self.trial.label} settles", look, 180)[0]

    def tables(self, db: Database) -> Tables:
        present = db("SHOW DATABASES")
        return {
            (key, table): sorted(list(map(value, columns, row)) for row in rows)
            for key, schema in self.schemas.items()
            if [schema] in present
            for table, (columns, *rows) in contents(db, schema).items()
        }

    def faults(self, error: str) -> Iterator[str]:
        if error:
            if not re.search(self.trial.may_pause or "^$", error):
                yield f"paused: {error}"
            return

        found = self.tables(self.target)
        for name, rows in self.tables(self.source).items():
            if routed := self.trial.route(*name):
                copy = found.pop((self.fold(routed[0]), self.fold(routed[1])), None)
                if copy != rows:
                    pairs = itertools.zip_longest(rows, copy or [])
                    own, other = next((pair for pair in pairs if pair[0] != pair[1]), (rows, copy))
                    yield f"Running, and {name} has {own!s:.300}, the target {other!s:.300}"
        yield from (f"Running, and only the target has {name}" for name in found)

        if self.trial.is_verified and (verdict := self.command("verify")).returncode:
            yield f"task verify says {verdict.stdout}{verdict.stderr}"


class Pair:
    def __init__(self, cluster: Migration, source: Database, target: Database) -> None:
        self.cluster = cluster
        self.source = source
        self.target = target
        self.target_folds = target("SELECT @@lower_case_table_names") != [["0"]]
        self.numbers = itertools.count()

    def settle(self, attempts: list[Attempt]) -> list[str]:
        self.source("CREATE DATABASE no_table; DROP DATABASE no_table")
        end = self.source.position()
        return [attempt.settle(end) for attempt in attempts]

    def faults(self, attempts: list[Attempt]) -> Iterator[tuple[Attempt, str]]:
        for attempt in attempts:
            attempt.begin()
        self.settle(attempts)
        for attempt in attempts:
            attempt.run(self.source, attempt.trial.synced)

        for attempt, error in zip(attempts, self.settle(attempts), strict=True):
            print(f"{attempt.name}, {attempt.trial.label}: {error or 'Running'}")
            yield from ((attempt, fault) for fault in attempt.faults(error))

            if attempt.trial.fatal and not error:
                statements, cause = attempt.trial.fatal
                before = attempt.tables(self.target)
                attempt.run(self.source, statements)
                (said,) = self.settle([attempt])
                if cause not in said or attempt.tables(self.target) != before:
                    yield attempt, f"after {statements}: {said or 'Running'}"
            self.cluster(f"task stop {attempt.name}")

    def check(self, trials: Iterable[Trial]) -> None:
        attempts = [Attempt(self, trial) for trial in trials]
        batches = (attempts[start : start + AT_ONCE] for start in range(0, len(attempts), AT_ONCE))
        wrong = [f"{attempt.trial.label}: {fault}" for batch in batches for attempt, fault in self.faults(batch)]
        if wrong:
            raise AssertionError("\n".join(wrong))


@contextlib.contextmanager
def pair(source: type[Database], target: type[Database], folds: tuple[int, int] = (0, 0)) -> Iterator[Pair]:
    """`folds` is `lower_case_table_names` of each."""
    with started() as cluster:
        servers = (
            source(cluster, "source", *FLAGS, f"--lower-case-table-names={folds[0]}"),
            target(cluster, "target", *FLAGS, f"--lower-case-table-names={folds[1]}", "--server-id=2"),
        )
        connect(cluster, *servers)
        cluster.worker("w")
        yield Pair(cluster, *servers)
