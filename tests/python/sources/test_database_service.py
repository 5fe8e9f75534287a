"""A real MariaDB as a service on a volume."""

import time

import pytest
from databases import DEBIAN, LIBRARIES, MariaDb
from engines import processes
from fleet import started
from members import run, wait_until

pytestmark = pytest.mark.stage("mariadb")

SETTINGS = " ".join([*MariaDb.common, "--user=root", '--datadir="$VOLUME_DATA"'])
DAEMON = DEBIAN / "usr/sbin/mariadbd"
CLIENT = [*map(str, MariaDb.client), "--no-defaults", "--user=root", "--skip-column-names", "--host=127.0.0.1"]
JOB = {
    "id": "db",
    "type": "service",
    "volumes": ["data"],
    "ports": {"sql": 23306},
    "readiness": {"command": [*CLIENT, "--port=23306", "--execute=SELECT 1"], "interval": "1s", "timeout": "10s"},
    "disconnect": {"replace_after": "10s"},
    "update": {"healthy_for": "1s", "deadline": "5m"},
    "stop_timeout": "1m",
    "command": f"""
        export {LIBRARIES[1]}
        test -d "$VOLUME_DATA/mysql" ||
            {DEBIAN}/usr/bin/mariadb-install-db {SETTINGS} --auth-root-authentication-method=normal
        exec {DAEMON} {SETTINGS} --socket=socket --bind-address=127.0.0.1 --port=$PORT_SQL $FLAGS
    """,
}


def sql(text):
    return run(*CLIENT, "--port=23306", stdin=text).stdout.split()


def test_mariadb_keeps_its_rows_through_an_update_a_crash_of_its_executor_and_an_outage_of_the_masters():
    rows = []

    def add(row):
        rows.append(row)
        assert sql(f"INSERT INTO s.t (v) VALUES ('{row}'); SELECT v FROM s.t ORDER BY id") == rows

    with started(3) as fleet:
        executor = fleet.agent("a")
        fleet.apply(**JOB)
        sql("CREATE DATABASE s; CREATE TABLE s.t (id SERIAL, v TEXT)")
        add("first")

        fleet.agent("b")
        fleet.apply(**JOB, environment={"FLAGS": "--max-connections=77"})
        assert sql("SELECT @@max_connections") == ["77"]
        add("updated")
        (server,) = processes(str(DAEMON))

        executor.kill()
        add("without-executor")
        fleet.agent("a")
        add("adopted")

        for master in fleet.masters:
            master.running.kill()
        # The outage that is tested, not a wait for something.
        time.sleep(60)
        add("without-masters")
        fleet.start_masters()

        wait_until("the executor is back", lambda: "health: healthy" in fleet.until("job show db", "health:"))
        add("back")
        assert processes(str(DAEMON)) == [server]

        fleet("job restart db --watch")
        assert processes(str(DAEMON)) != [server]
        add("restarted")
        assert [it["executor_name"] for it in fleet.json("volume list")["volumes"]] == ["a"]
