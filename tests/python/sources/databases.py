"""Real servers of MariaDB and MySQL, and a task that follows one."""

import contextlib
import json
import pathlib
import subprocess
from collections.abc import Iterator
from typing import Any

from members import PORTS, run, wait_until
from migration import Migration, read
from programs import TOOLS

DEBIAN, CONDA, CONDA_8 = TOOLS / "mariadb", TOOLS / "mysql", TOOLS / "mysql-8"
LIBRARIES = ("env", "LD_LIBRARY_PATH=" + ":".join(str(it) for it in DEBIAN.glob("**/lib/*-linux-gnu")))
FLAGS = [
    "--user=root",
    "--bind-address=127.0.0.1",
    "--socket=socket",
    "--skip-name-resolve",
    "--server-id=1",
    "--log-bin=binlog",
    "--binlog-format=ROW",
    "--binlog-row-metadata=FULL",
    "--innodb-flush-log-at-trx-commit=0",
    "--sync-binlog=0",
]


class Database:
    """A server in a directory of the cluster. Calling it runs SQL as root, and returns the rows."""

    daemon: tuple[object, ...]
    client: tuple[object, ...]

    def __init__(self, cluster: Migration, name: str = "db", *flags: object, port: int = 0) -> None:
        self.cluster = cluster
        self.port = port or next(PORTS)
        self.directory = pathlib.Path(name).absolute()
        # MySQL fixes this setting when it makes its directory.
        self.install(*(flag for flag in flags if str(flag).startswith("--lower-case-table-names")))
        self.start(*flags)

    def install(self, *settings: object) -> None:
        raise NotImplementedError

    def start(self, *flags: object) -> None:
        place = (f"--datadir={self.directory}", f"--port={self.port}")
        self.server = self.cluster.start(*self.daemon, *place, *FLAGS, *flags)
        self.server.says("ready for connections")

    def words(self) -> tuple[object, ...]:
        flags = ("--no-defaults", "--user=root", "--default-character-set=utf8mb4", "--skip-column-names")
        return (*self.client, *flags, f"--socket={self.directory}/socket")

    @contextlib.contextmanager
    def repeating(self, sql: str) -> Iterator[None]:
        """Runs statements again and again on another connection, which has ended when the block has."""
        quiet = subprocess.DEVNULL
        with subprocess.Popen(["yes", f"{sql}; DO GET_LOCK('repeating', 0);"], stdout=subprocess.PIPE) as feed:
            client = subprocess.Popen(list(map(str, self.words())), stdin=feed.stdout, stdout=quiet)
            try:
                wait_until("the first round", lambda: self("SELECT IS_FREE_LOCK('repeating')") == [["0"]])
                yield
                assert client.poll() is None, f"it has failed: {sql}"
            finally:
                client.kill()
                client.wait()
                feed.kill()
        self("DO GET_LOCK('repeating', 60)")

    def __call__(self, sql: str) -> list[list[str]]:
        said = run(*self.words(), stdin=sql).stdout
        return [line.split("\t") for line in said.splitlines()]

    def file(self, password: str = "secret", **keys: object) -> str:
        return json.dumps({"source-id": "db", "from": self.login(password=password), **keys})

    def add_user(self) -> None:
        self(
            "SET sql_log_bin = 0; CREATE USER dm@'%' IDENTIFIED BY 'secret';"
            "GRANT REPLICATION CLIENT, REPLICATION SLAVE ON *.* TO dm@'%'"
        )

    def add_admin(self) -> None:
        self("SET sql_log_bin = 0; CREATE USER dm@'%' IDENTIFIED BY 'secret'; GRANT ALL ON *.* TO dm@'%'")

    def login(self, **keys: object) -> dict[str, object]:
        return {"host": "127.0.0.1", "port": self.port, "user": "dm", "password": "secret", **keys}

    def follow(self) -> None:
        """Starts a worker, and the task t, which writes t/db. Makes the schema s."""
        self.add_user()
        self.cluster.worker("w")
        self.cluster("source create - --connect", self.file())
        self.cluster.task("t", "db")
        self("CREATE DATABASE s")

    def position(self) -> str:
        return ":".join(self("SHOW MASTER STATUS" if isinstance(self, MariaDb) else "SHOW BINARY LOG STATUS")[0][:2])

    def copied(self, task: str = "t") -> list[dict[str, Any]]:
        """The lines of the target, once it has all that was committed. Fails at an error of the task."""
        self("DROP TABLE IF EXISTS s.the_end")
        log, offset = self.position().split(":")

        def has_all() -> bool:
            (status,) = self.cluster.json(f"task status {task}")["subtasks"]
            assert not status["error"], status["error"]
            at = json.loads(read(f"{task}/.db.checkpoint"))["position"]
            return (at["log"], at["offset"]) >= (log, int(offset))

        wait_until("the end of the log", has_all)
        lines = map(json.loads, read(f"{task}/db").splitlines())
        return [line for line in lines if "the_end" not in str(line.get("query"))]


class MariaDb(Database):
    common = ("--no-defaults", f"--basedir={DEBIAN}/usr", "--innodb-log-file-size=32M")
    daemon = (*LIBRARIES, DEBIAN / "usr/sbin/mariadbd", *common)
    client = (*LIBRARIES, DEBIAN / "usr/bin/mariadb")

    def install(self, *settings: object) -> None:
        flags = (f"--datadir={self.directory}", "--skip-test-db", "--skip-name-resolve", *settings)
        run(*LIBRARIES, DEBIAN / "usr/bin/mariadb-install-db", *self.common, *flags, seconds=180)


class MySql(Database):
    common = ("--no-defaults", "--performance-schema=0", "--mysqlx=0")
    daemon = (CONDA / "bin/mysqld", *common)
    client = (CONDA / "bin/mysql",)

    def install(self, *settings: object) -> None:
        flags = (f"--datadir={self.directory}", "--initialize-insecure", *settings)
        run(*self.daemon, "--user=root", *flags, seconds=180)


class MySql8(MySql):
    daemon = (CONDA_8 / "bin/mysqld", *MySql.common)
    client = (CONDA_8 / "bin/mysql",)
