"""Measures a migration between real MariaDB servers, in turns with MariaDB's own tools: `cargo xtask migration`."""

import argparse
import pathlib
import re
import shlex
import statistics
import tempfile
import time
from collections.abc import Callable

from copies import Copy, connect
from databases import DEBIAN, LIBRARIES, Database, MariaDb
from members import run
from migration import started
from programs import TARGET

ROWS = 1_000_000
TRANSACTIONS = 30_000
PATIENCE = 3600
MEMORY = "--innodb-buffer-pool-size=1G", "--innodb-log-file-size=512M"
# The table and the transaction of sysbench's oltp_write_only.
SCHEMA = """
CREATE DATABASE s;
CREATE TABLE s.t (id INT PRIMARY KEY, k INT NOT NULL, c CHAR(120) NOT NULL, pad CHAR(60) NOT NULL, KEY (k));
DELIMITER //
CREATE PROCEDURE s.work(count INT, ids INT) FOR n IN 1..count DO
    SET @one = CEIL(RAND() * ids), @two = CEIL(RAND() * ids), @three = CEIL(RAND() * ids);
    START TRANSACTION;
    UPDATE s.t SET k = k + 1 WHERE id = @one;
    UPDATE s.t SET c = LEFT(SHA2(RAND(), 512), 119) WHERE id = @two;
    DELETE FROM s.t WHERE id = @three;
    INSERT INTO s.t VALUES (@three, @one, LEFT(SHA2(@one, 512), 119), LEFT(SHA2(@two, 256), 59));
    COMMIT;
END FOR//
"""


def client(db: Database, program: str) -> str:
    words = (
        *LIBRARIES,
        DEBIAN / "usr/bin" / program,
        "--no-defaults",
        "-h127.0.0.1",
        f"-P{db.port}",
        "-udm",
        "-psecret",
    )
    return shlex.join(map(str, words))


def execute(db: Database, sql: str) -> None:
    run("sh", "-c", client(db, "mariadb"), stdin=sql, seconds=PATIENCE)


def fill(db: Database, first: int, last: int) -> None:
    values = "seq, CRC32(seq) % 1000000, LEFT(SHA2(seq, 512), 119), LEFT(SHA2(seq, 256), 59)"
    for start in range(first, last, ROWS):
        execute(db, f"SET sql_log_bin = 0; INSERT INTO s.t SELECT {values} FROM s.seq_{start + 1}_to_{start + ROWS}")


def seconds(work: Callable[[], object]) -> float:
    begun = time.monotonic()
    work()
    return time.monotonic() - begun


def wait_for(copy: Copy, key: str, value: str) -> None:
    """Looks seldom, so that looking takes no processor from the task."""
    while (status := copy.status())[key] != value:
        assert not status["error"], status["error"]
        time.sleep(0.1)


def load(copy: Copy) -> float:
    execute(copy.target, "DROP DATABASE IF EXISTS s; DROP DATABASE IF EXISTS dm_meta")
    took = seconds(lambda: (copy.start(task_mode="full"), wait_for(copy, "stage", "Finished")))
    copy.cluster("task stop s")
    return took


def dump(source: Database, target: Database) -> float:
    execute(target, "DROP DATABASE IF EXISTS s")
    pipe = f"{client(source, 'mariadb-dump')} --single-transaction --databases s | {client(target, 'mariadb')}"
    return seconds(lambda: run("bash", "-o", "pipefail", "-c", pipe, seconds=PATIENCE))


def sync(copy: Copy, replica: Database) -> tuple[float, float]:
    """The seconds that the task and the replica take for the same new transactions."""
    execute(copy.source, f"CALL s.work({TRANSACTIONS}, {ROWS})")
    end = copy.source.position()
    log, offset = end.split(":")

    ours = seconds(lambda: (copy.cluster("task resume s --no-wait"), wait_for(copy, "position", end)))
    copy.cluster("task pause s")
    return ours, seconds(lambda: execute(replica, f"START SLAVE; DO MASTER_POS_WAIT('{log}', {offset}); STOP SLAVE"))


def print_rates(what: str, count: int, pairs: list[tuple[float, float]]) -> None:
    ours, theirs = (count / statistics.median(times) for times in zip(*pairs, strict=True))
    print(f"| {what} | {ours:,.0f} | {theirs:,.0f} | {ours / theirs:.2f} |")


def peak_mib(pid: int) -> int:
    return int(re.findall(r"VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[0]) // 1024


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--millions", type=int, default=10, help="the rows of the large load")
    options = parser.parse_args()
    tempfile.tempdir = str(TARGET / "performance")
    pathlib.Path(tempfile.tempdir).mkdir(exist_ok=True)

    with started() as cluster:
        durable = (*MEMORY, "--skip-log-bin", "--innodb-flush-log-at-trx-commit=1")
        source = MariaDb(cluster, "source", *MEMORY)
        target, replica = (MariaDb(cluster, f"db{number}", *durable, f"--server-id={number}") for number in (2, 3))
        connect(cluster, source, target)
        replica.add_admin()
        execute(source, SCHEMA)
        fill(source, 0, ROWS)
        worker = cluster.worker("w").process.pid
        copy = Copy(cluster, source, target, "s")

        print("| | Quorate | MariaDB | Ratio |\n|---|---|---|---|")
        loads = [(load(copy), dump(source, replica)) for _ in range(options.rounds)]
        print_rates("initial load vs. `mariadb-dump \\| mariadb`, rows per second", ROWS, loads)
        print(f"| the worker's memory after loads of a million rows, at most | {peak_mib(worker)} MiB | | |")

        log, offset = source.position().split(":")
        login = (
            f"MASTER_HOST = '127.0.0.1', MASTER_PORT = {source.port}, MASTER_USER = 'dm', MASTER_PASSWORD = 'secret'"
        )
        replica(f"CHANGE MASTER TO {login}, MASTER_LOG_FILE = '{log}', MASTER_LOG_POS = {offset}")
        copy.start(task_mode="incremental")
        cluster("task pause s")
        for flush, what in (1, "replication vs. a MariaDB replica"), (0, "replication without fsync on commit"):
            for db in target, replica:
                db(f"SET GLOBAL innodb_flush_log_at_trx_commit = {flush}")
            print_rates(
                f"{what}, transactions per second", TRANSACTIONS, [sync(copy, replica) for _ in range(options.rounds)]
            )
        assert source("CHECKSUM TABLE s.t") == target("CHECKSUM TABLE s.t") == replica("CHECKSUM TABLE s.t")
        print(f"| the worker's memory after those too | {peak_mib(worker)} MiB | | |")
        cluster("task stop s")

        replica.server.kill()
        fill(source, ROWS, options.millions * ROWS)
        worker = cluster.worker("large").process.pid
        cluster("source transfer db large")
        rate = options.millions * ROWS / load(copy)
        print(f"| load of {options.millions} million rows, rows per second | {rate:,.0f} | | |")
        print(f"| peak memory of a new worker during that load | {peak_mib(worker)} MiB | | |")


if __name__ == "__main__":
    main()
