"""Two real servers that the tests of a file share, and a task between them."""

import pytest
from copies import Copy, connect
from databases import MariaDb
from members import run
from migration import started

SYSTEM_SCHEMAS = {"mysql", "sys", "information_schema", "performance_schema"}


@pytest.fixture(scope="module")
def servers():
    with started() as cluster:
        source, target = MariaDb(cluster, "source"), MariaDb(cluster, "target", "--server-id=2")
        connect(cluster, source, target)
        cluster.worker("w")
        yield cluster, source, target


@pytest.fixture
def copy(servers):
    """A task of the schema s, whose table t has three rows."""
    cluster, source, target = servers
    source("CREATE DATABASE s; CREATE TABLE s.t (id INT PRIMARY KEY, v TEXT)")
    source("INSERT INTO s.t VALUES (1, 'a'), (2, 'b'), (3, 'c')")
    yield Copy(cluster, source, target, "s")

    run(*cluster.words, "task", "stop", "s", check=False)
    for db in source, target:
        schemas = {row[0] for row in db("SHOW DATABASES")} - SYSTEM_SCHEMAS
        db("SET foreign_key_checks = 0;" + "".join(f"DROP DATABASE `{schema}`;" for schema in schemas))
