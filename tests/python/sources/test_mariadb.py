"""A real MariaDB as the source."""

import json

import pytest
from databases import MariaDb
from fleet import has
from members import wait_until
from migration import SHORT, read, started


@pytest.mark.stage("mariadb")
def test_a_server_is_checked_and_its_rows_come_once_over_crashes() -> None:
    with started() as cluster:
        db = MariaDb(cluster)
        db("CREATE USER dm@'%' IDENTIFIED BY 'secret'")
        has(cluster("source create - --connect", db.file("wrong"), 1), "Access denied")
        has(cluster("source create - --connect", db.file(), 1), "BINLOG MONITOR")
        db("GRANT REPLICATION CLIENT ON *.* TO dm@'%'")
        has(cluster("source create - --connect", db.file(), 1), "REPLICATION SLAVE")
        db("GRANT REPLICATION SLAVE ON *.* TO dm@'%'; SET GLOBAL binlog_format = MIXED, binlog_row_image = MINIMAL")
        has(cluster("source create - --connect", db.file(flavor="mysql"), 1), "the server is mariadb", "binlog_format is MIXED", "binlog_row_image")
        db("SET GLOBAL binlog_format = ROW, binlog_row_image = FULL")
        has(cluster("source check - --connect", db.file()), "MariaDB", "its log is at binlog.000001:")
        assert cluster.json("source list") == {"sources": []}

        first = cluster.worker("first", lease=SHORT)
        cluster("source create - --connect", db.file(enable_relay=True))
        cluster.row("relay status", position="binlog")
        cluster.worker("second")
        cluster.task("t", "db")
        cluster.row("task status", position="binlog")
        db("""CREATE DATABASE shop; USE shop;
              CREATE TABLE orders (id INT UNSIGNED PRIMARY KEY, note TEXT CHARSET utf8mb4, price DECIMAL(6, 2), at DATETIME, raw BLOB);
              CREATE TABLE plain (id INT) ENGINE = MyISAM;
              INSERT INTO orders VALUES (4000000000, 'grün ☃', 1.50, '2020-02-29 10:00:00', x'ff00');
              BEGIN; UPDATE orders SET note = NULL; DELETE FROM orders; COMMIT;
              BEGIN; INSERT INTO orders (id) VALUES (0); ROLLBACK; INSERT INTO plain VALUES (-1)""")

        def insert(numbers: range) -> None:
            db("".join(f"INSERT INTO shop.orders (id) VALUES ({number});" for number in numbers))

        def has_reached(number: int) -> None:
            wait_until(f"row {number}", lambda: f'"id":{number},'.encode() in read("t/db"))

        insert(range(1, 100))
        has_reached(50)
        first.kill()
        insert(range(100, 200))
        db("FLUSH BINARY LOGS")
        insert(range(200, 300))
        has_reached(299)
        db.server.kill()
        cluster.row("task status", stage="Paused", error="dm@127.0.0.1")
        db.start()
        insert(range(300, 400))
        has_reached(399)

        lines = [json.loads(line) for line in read("t/db").splitlines()]
        assert [it["type"] for it in lines[:7]] == [*["statement"] * 3, "insert", "update", "delete", "insert"], lines[:7]
        row = {"id": 4000000000, "note": "grün ☃", "price": "1.50", "at": "2020-02-29 10:00:00", "raw": {"hex": "ff00"}}
        assert (lines[3]["after"], lines[4]["before"], lines[5]["before"]) == (row, row, {**row, "note": None}), lines[3:6]
        assert [it["after"]["id"] for it in lines[6:]] == [-1, *range(1, 400)]
        cluster.task("again", {"source-id": "db", "from": "binlog.000001:4"})
        wait_until("the same from the start of the log", lambda: read("again/db").endswith(read("t/db")))
        has(cluster.task("load", "db", task_mode="all", code=1), "use the mode incremental")

        db("""USE shop; CREATE TABLE odd (id INT, m MEDIUMINT, y YEAR, t TIME(2), d DATE, dt DATETIME(3), s SET('a', 'b'), b BIT(9));
              BEGIN; INSERT INTO odd VALUES (400, -1, 0, '-100:02:03', '2020-01-02', '2020-01-02', 'b', b'100000001');
              SAVEPOINT x; INSERT INTO odd (id) VALUES (401); INSERT INTO plain VALUES (402); ROLLBACK TO x; COMMIT""")
        has_reached(400)
        odd = {"id": 400, "m": -1, "y": "0000", "t": "-100:02:03", "d": "2020-01-02", "dt": "2020-01-02 00:00:00", "s": 2, "b": 257}
        assert [json.loads(line)["after"] for line in read("t/db").splitlines()[-2:]] == [{"id": 402}, odd], read("t/db")[-600:]
        db("INSERT INTO shop.odd (t) VALUES ('-00:00:01.50')")
        wait_until("a negative time with a fraction", lambda: b'"t":"-00:00:01.500000"' in read("t/db"))
