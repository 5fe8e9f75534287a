"""Makes the archive of a migration that was killed in the middle of its load. `make-with-servers` runs this."""

import pathlib
import shutil
import sys

from cluster import Master
from copies import Copy, connect
from databases import DEBIAN, LIBRARIES, Database, MariaDb
from members import run, wait_until
from migration import SHORT, Migration
from packing import SOURCE_PORT, TARGET_PORT, ArchivedMaster, pack, save

ORDERS = "CREATE TABLE shop.orders (id INT PRIMARY KEY, item VARCHAR(40) CHARSET utf8mb4, price DECIMAL(8, 2))"
# The load stops at this one of 600 orders.
HELD_ORDER = 300
SLEEPERS = "SELECT ID FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'"

# The tables are loaded in the order of their names. The rows need not be in the binary log, which the archive has too.
TABLES = f"""
SET sql_log_bin = 0; CREATE DATABASE shop; USE shop;
CREATE TABLE customers (id INT PRIMARY KEY, name TEXT CHARSET utf8mb4, since DATETIME(3));
INSERT INTO customers SELECT seq, CONCAT('Jörg ☃ ', seq), '2020-01-01' + INTERVAL seq DAY FROM seq_1_to_50;
{ORDERS};
INSERT INTO orders SELECT seq, CONCAT('item ', seq), seq / 4 FROM seq_1_to_600;
CREATE TABLE visits (page INT);
INSERT INTO visits SELECT seq % 7 FROM seq_1_to_40;
"""
# Changes behind the checkpoint: to rows that the target has, and to such as it lacks.
CHANGES = """
USE shop;
UPDATE customers SET name = 'renamed' WHERE id = 7;
UPDATE orders SET price = price + 1 WHERE id IN (10, 590);
DELETE FROM orders WHERE id IN (20, 580);
UPDATE orders SET id = 700 WHERE id = 30;
UPDATE orders SET id = 0 WHERE id = 570;
INSERT INTO visits VALUES (1), (1);
"""


class OneMaster(Migration):
    def new_master(self, node: int) -> Master:
        return ArchivedMaster()


def dump(database: Database, file: str, *schemas: str) -> None:
    flags = ("--no-defaults", "--user=root", f"--socket={database.directory}/socket", "--skip-comments")
    done = run(*LIBRARIES, DEBIAN / "usr/bin/mariadb-dump", *flags, "--databases", *schemas)
    pathlib.Path(file).write_text(done.stdout)


def main(file: pathlib.Path) -> None:
    with OneMaster() as cluster:
        (master,) = cluster.start_masters()
        wait_until("the feature level", lambda: not run(*cluster.words, "source", "rebalance", check=False).returncode)

        source = MariaDb(cluster, "source", port=SOURCE_PORT)
        target = MariaDb(cluster, "target", "--server-id=2", port=TARGET_PORT)
        connect(cluster, source, target)
        source(TABLES)

        # The trigger keeps the worker inside one chunk until it is killed.
        sleep = f"SET @slept = SLEEP(IF(NEW.id = {HELD_ORDER}, 600, 0))"
        target(f"CREATE DATABASE shop; {ORDERS}")
        target(f"CREATE TRIGGER shop.hold AFTER INSERT ON shop.orders FOR EACH ROW {sleep}")

        worker = cluster.worker("worker", lease=SHORT)
        Copy(cluster, source, target, "shop").start({"mydumper": {"statement-size": 1000}, "loader": {"pool-size": 1}})
        held = f"SET tx_isolation = 'READ-UNCOMMITTED'; SELECT 1 FROM shop.orders WHERE id = {HELD_ORDER}"
        wait_until("the held order", lambda: target(held))
        cluster.row("task status", stage="Running", unit="load")

        save(pathlib.Path("source.json"), cluster.json("source list"))
        save(pathlib.Path("task.json"), cluster.json("task status"))
        worker.kill()
        master.kill()

        ((session,),) = wait_until("the sleeping session", lambda: target(SLEEPERS))
        target(f"KILL {session}; DROP TRIGGER shop.hold")
        dump(target, "target.sql", "shop", "dm_meta")

        source(f"{CHANGES} FLUSH BINARY LOGS")
        dump(source, "source.sql", "shop")
        shutil.copy(source.directory / "binlog.000001", ".")

        stored = ["master-1", "worker", "source.json", "task.json", "source.sql", "binlog.000001", "target.sql"]
        pack(cluster.place, stored, file)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).absolute())
