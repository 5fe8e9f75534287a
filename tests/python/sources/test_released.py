"""A load that a released program has begun goes on from its checkpoint."""

import pathlib
import shutil

import pytest
from copies import Copy
from databases import MariaDb
from migration import Migration
from packing import LOADS, SOURCE_PORT, TARGET_PORT, ArchivedMaster, unpack

pytestmark = pytest.mark.stage("mariadb")


class OneMaster(Migration):
    def new_master(self, node):
        return ArchivedMaster()


class ArchivedSource(MariaDb):
    """It has the binary log to which the checkpoint points."""

    def install(self):
        super().install()
        shutil.copy("binlog.000001", self.directory)
        (self.directory / "binlog.index").write_text("./binlog.000001\n")


@pytest.mark.parametrize("name", LOADS)
def test_a_released_load_is_finished_and_the_sync_follows(name):
    with OneMaster() as cluster:
        unpack(name, cluster.place)
        source = ArchivedSource(cluster, "source", port=SOURCE_PORT)
        target = MariaDb(cluster, "target", "--server-id=2", port=TARGET_PORT)
        for database, dump in [(source, "source.sql"), (target, "target.sql")]:
            database.add_admin()
            database("SET sql_log_bin = 0;\n" + pathlib.Path(dump).read_text())

        # One table is loaded, one in part, and one not at all.
        counts = (
            "SELECT COUNT(*) FROM shop.customers; SELECT COUNT(*) FROM shop.orders; SELECT COUNT(*) FROM shop.visits"
        )
        (customers,), (orders,), (visits,) = target(counts)
        assert (customers, visits) == ("50", "0") and 100 < int(orders) < 300

        # A load that began anew would overwrite these marks.
        target(
            "UPDATE shop.customers SET name = 'mark' WHERE id = 1; UPDATE shop.orders SET item = 'mark' WHERE id = 1"
        )

        cluster.start_masters()
        cluster.worker("worker")
        copy = Copy(cluster, source, target, "shop")
        copy.catch_up()
        marks = "SELECT name, item FROM shop.customers JOIN shop.orders USING (id) WHERE id = 1"
        assert target(marks) == [["mark", "mark"]]

        source("UPDATE shop.customers SET name = 'new' WHERE id = 1; UPDATE shop.orders SET item = 'new' WHERE id = 1")
        copy.assert_equal()
