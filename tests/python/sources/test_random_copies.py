"""Random tables are copied into a real server while they change and workers fail.

`COPY_SEEDS=100..120 cargo xtask mariadb -- -k random_migration` tries other seeds.
"""

import functools
import os
import random
import signal

import pytest
from columns import Columns
from copies import Copy, connect, gtid_flags
from databases import MariaDb, MySql, MySql8
from fleet import has
from members import wait_until
from migration import started
from test_values import collations_of
from workload import Workload

pytestmark = pytest.mark.stage("mariadb")

SEEDS = range(*map(int, os.environ.get("COPY_SEEDS", "0..2").split("..")))
ROUNDS = 5
# After these, the load is left to finish.
LOAD_ROUNDS = 3
# What a run says whose session was ended by a worker that had been frozen.
PASSING = ("nput/output error", "was killed", "onnection closed", "claimed the target")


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
    status = copy.status()
    assert not status["error"] or any(text in status["error"] for text in PASSING), status["error"]

    has_written = status["lag_seconds"] is not None or (status["load"] or {}).get("rate")
    return status["worker"] == workers.name and has_written and status["unit"]


@pytest.mark.parametrize("kind", [MariaDb, MySql8, MySql])
def test_a_random_migration_ends_with_equal_tables(kind):
    with started() as cluster:
        source = kind(cluster, "source", *gtid_flags(kind), "--default-time-zone=+03:00")
        target = kind(cluster, "target", "--server-id=2", "--default-time-zone=-07:00", "--innodb-strict-mode=OFF")
        connect(cluster, source, target)
        collations = collations_of(source)
        workers = Workers(cluster)
        interrupted = []

        for seed in SEEDS:
            dice = random.Random(seed)
            cluster("source update -", source.file(enable_gtid=seed % 2 == 0))
            source(f"SET GLOBAL binlog_row_metadata = {dice.choice(['FULL', 'MINIMAL'])}")

            workload = Workload(dice, Columns(dice, kind is MariaDb, collations, has_vectors=kind is MySql))
            session = f"SET sql_mode = '', time_zone = '+00:00', innodb_strict_mode = OFF; USE s{seed};"
            source(f"CREATE DATABASE s{seed}; {session} {workload.beginning()}")

            # Chunks of one row make the load long enough for faults.
            copy = Copy(cluster, source, target, f"s{seed}")
            copy.start({"mydumper": {"statement-size": 1}, "loader": {"pool-size": dice.randint(1, 4)}})
            for number in range(ROUNDS):
                if number == LOAD_ROUNDS:
                    copy.catch_up(PASSING)
                interrupted.append(wait_until("a run", functools.partial(running_unit, copy, workers), 120))
                workers.thaw()
                if dice.random() < 0.5:
                    source(session + workload.round())

                workers.stop(freezes=dice.random() < 0.4)
                workers.start()
                source(session + workload.round())

            print(f"after seed {seed}, workers were stopped at", interrupted)
            copy.assert_equal(PASSING)
            workers.thaw()
            has(cluster(f"task verify {copy.files}"), "rows are equal")
            cluster(f"task stop {copy.name}")

        assert set(interrupted) == {"load", "sync"}
