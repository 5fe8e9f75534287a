"""Random tables are copied into a real server while they change and workers fail.

`COPY_SEEDS=100..120 cargo xtask databases` tries other seeds on MariaDB. The stage `mariadb` has more, and MySQL.
"""

import functools
import os
import random
import signal

import pytest
from columns import Columns
from copies import LOST_WARNINGS, Copy, connect, gtid_flags
from databases import MariaDb, MySql, MySql8
from fleet import has
from members import wait_until
from migration import started
from test_values import collations_of
from workload import Workload

# Even seeds use GTIDs and odd ones do not, so each case has at least two.
CASES = [
    pytest.param(MariaDb, "0..2", marks=pytest.mark.stage("databases")),
    pytest.param(MariaDb, "2..5", marks=pytest.mark.stage("mariadb")),
    *(pytest.param(kind, "0..2", marks=pytest.mark.stage("mariadb")) for kind in (MySql8, MySql)),
]
ROUNDS = 5
# After these, the load is left to finish.
LOAD_ROUNDS = 3
# What a run says whose session was ended by a worker that had been frozen.
PASSING = ("nput/output error", "was killed", "onnection closed", "claimed the target", LOST_WARNINGS)


class Workers:
    """One worker that is meant to run, and those that are frozen."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.count = 0
        self.frozen = []
        self.start()

    def start(self):
        self.count += 1
        self.name = f"w{self.count}"
        self.running = self.cluster.worker(self.name, lease="3s")

    def stop(self, freezes):
        if freezes:
            self.running.process.send_signal(signal.SIGSTOP)
            self.frozen.append(self.running)
        else:
            self.running.kill()

    def thaw(self):
        for worker in self.frozen:
            worker.process.send_signal(signal.SIGCONT)
            worker.process.terminate()
        self.frozen.clear()


def running_unit(copy, workers):
    """Whether the worker loads or syncs, once it has written something."""
    status = copy.running_status(PASSING)

    has_written = status["lag_seconds"] is not None or (status["load"] or {}).get("rate")
    return status["worker"] == workers.name and has_written and status["unit"]


def start(copy, dice):
    """Starts the task, with a filter, a table that is left out, and perhaps a route."""
    copy.routed = dice.choice([copy.name, f"routed_{copy.name}"])
    copy.apart = ("archive", "left_out")
    own = {"schema-pattern": copy.name}

    # Chunks of one row make the load long enough for faults.
    tuning = {"mydumper": {"statement-size": 1}, "loader": {"pool-size": dice.randint(1, 4)}}
    copy.submit(
        {**tuning, "route-rules": ["all"], "filter-rules": ["keep"]},
        block_allow_list={"own": {"do-dbs": [copy.name], "ignore-tables": [{"db-name": "*", "tbl-name": "left_out"}]}},
        routes={"all": {**own, "target-schema": copy.routed}},
        filters={"keep": {**own, "table-pattern": "archive", "events": ["delete", "truncate"], "action": "Ignore"}},
        online_ddl=dice.random() < 0.7,
    )


def migrate(copy, workers, workload):
    """Runs one seed. Yields what each worker was doing when it was stopped."""
    dice, source = workload.dice, copy.source
    session = f"SET sql_mode = '', time_zone = '+00:00', innodb_strict_mode = OFF; USE {copy.name};"
    source(f"SET GLOBAL binlog_row_metadata = {dice.choice(['FULL', 'MINIMAL'])}")
    source(f"CREATE DATABASE {copy.name}; {session} {workload.beginning()}")
    start(copy, dice)

    for number in range(ROUNDS):
        if number == LOAD_ROUNDS:
            copy.catch_up(PASSING)
        yield wait_until("a run", functools.partial(running_unit, copy, workers), 120)
        workers.thaw()
        if dice.random() < 0.5:
            source(session + workload.round())

        workers.stop(freezes=dice.random() < 0.4)
        workers.start()
        source(session + workload.round() + (workload.archive() if number >= LOAD_ROUNDS else ""))

    copy.assert_equal(PASSING)
    assert len(copy.target(f"SELECT * FROM {copy.routed}.archive")) == workload.archived
    workers.thaw()
    has(copy.cluster(f"task cutover {copy.files} --idle=1ms --accept-filtered"), "rows are equal", "`left_out`")

    source(f"DROP DATABASE {copy.name}")
    copy.target(f"DROP DATABASE {copy.routed}")


@pytest.mark.parametrize(("kind", "seeds"), CASES)
def test_a_random_migration_ends_with_equal_tables(kind, seeds):
    with started() as cluster:
        source = kind(cluster, "source", *gtid_flags(kind), "--default-time-zone=+03:00")
        target = kind(cluster, "target", "--server-id=2", "--default-time-zone=-07:00", "--innodb-strict-mode=OFF")
        connect(cluster, source, target)
        collations = collations_of(source)
        workers = Workers(cluster)
        interrupted = set()

        # A monitor, whose looks at the status overwrite what MariaDB shows of a snapshot.
        with source.repeating("SHOW GLOBAL STATUS; DO SLEEP(0.1)"):
            for seed in range(*map(int, os.environ.get("COPY_SEEDS", seeds).split(".."))):
                print("seed", seed)
                dice = random.Random(seed)
                cluster("source update -", source.file(enable_gtid=seed % 2 == 0))
                source("FLUSH LOGS")

                workload = Workload(dice, Columns(dice, kind is MariaDb, collations, has_vectors=kind is MySql))
                interrupted.update(migrate(Copy(cluster, source, target, f"s{seed}"), workers, workload))

        assert interrupted == {"load", "sync"}
