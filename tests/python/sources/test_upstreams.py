"""Files that are replaced, rules that nobody would follow, and a worker that knows one master."""

import contextlib
import pathlib

import pytest
from fleet import has
from members import wait_until
from migration import copied, grow, read, started
from programs import PROGRAM


@contextlib.contextmanager
def rotated(cluster):
    """Replaces the file of source s, and gives the position at which task t pauses. The task must then copy it."""
    old = read("t/s")
    grow("new", old.count(b"\n") + 100)
    pathlib.Path("new.log").replace("s.log")
    paused = cluster.row("task status t -s s", stage="Paused", error="is another file")
    assert read("t/s") == old

    yield paused["position"]
    wait_until("the new file", lambda: read("t/s") == old + read("s.log"))
    cluster.row("task status t -s s", stage="Running")


def listed(cluster, source):
    """The one subtask of a source, and its progress."""
    reply = cluster.http("POST", "/v2/sources/list", {"name": source})
    return reply["sources"][0]["subtasks"][0], reply["progress"][0]


@pytest.mark.parametrize("enable_relay", [False, True])
def test_a_rotated_file_pauses_its_task_until_it_is_told_where_to_go_on(enable_relay):
    with started() as cluster:
        cluster.worker("w")
        cluster.source("s", enable_relay=enable_relay)
        cluster.worker("v")
        cluster.source("other")
        cluster.task("t", "s", "other")
        grow("s")
        copied("t", "s")
        cluster.row("task status t -s other", stage="Running")
        other, _ = listed(cluster, "other")

        with rotated(cluster) as at:
            has(cluster("task skip t", code=2), "--to")
            has(cluster("task skip t --to 0"), f"task t on s skips from {at} to 0")
            # A second operator has seen the same pause.
            cluster.http("POST", "/v2/sources/skip", {"task": "t", "source": "s", "at": at, "to": "7"}, 412)

        with rotated(cluster) as at:
            _, progress = listed(cluster, "s")
            assert (progress["position"], progress["takes_orders"], progress["can_be_skipped"]) == (at, True, False)
            assert cluster.http("POST", "/v2/sources/skip", {"task": "t", "source": "s", "at": at, "to": "0"})[
                "changed"
            ]

        now, _ = listed(cluster, "other")
        assert (now["resumed"], now["config"]) == (other["resumed"], other["config"]), "it was paused or changed"

        cluster("level hold 9")
        with rotated(cluster):
            cluster("task skip t --to 0")
        has(listed(cluster, "s")[0]["config"], "skip")


def test_a_file_that_was_only_moved_is_read_on():
    with started() as cluster:
        cluster.worker("w")
        cluster.source("s")
        cluster.task("t", "s")
        grow("s")
        copied("t", "s")

        cluster("task pause t")
        pathlib.Path("s.log").rename("moved.log")
        cluster("source update -", '{"source-id": "s", "from": {"path": "moved.log"}}')
        cluster("task resume t")
        grow("moved")
        wait_until("all of it", lambda: read("t/s") == read("moved.log"))


def test_rules_for_tables_are_refused_where_they_would_have_no_effect():
    with started() as cluster:
        cluster.source("s")

        def create(code, **rules):
            sources = {"source_conf": [{"source_name": "s"}]}
            task = {"name": "t", "task_mode": "incremental", "target_config": {"path": "t"}, "source_config": sources}
            return cluster.http("POST", "/api/v1/tasks", {"task": task | rules}, code)

        everything = {"source": {"source_name": "s", "schema": "*", "table": "*"}}
        for rule in ({"source": {"schema": "shop"}}, everything | {"target": {"schema": "other"}}):
            has(create(400, table_migrate_rule=[rule])["error_msg"], "table_migrate_rule")
        has(create(400, binlog_filter_rule={"a": {"ignore_event": ["delete"]}})["error_msg"], "binlog_filter_rule")
        create(201, table_migrate_rule=[everything])


def test_a_worker_and_an_executor_outlive_the_one_master_that_they_were_given():
    with started(3) as cluster:
        given, *others = cluster.masters
        cluster.words = (PROGRAM, "--endpoints", given.client)
        cluster.worker("w")
        cluster.agent("a")
        cluster.source("s")

        given.running.kill()
        cluster.words = (PROGRAM, "--endpoints", ",".join(it.client for it in others))
        cluster.task("t", "s")
        grow("s")
        copied("t", "s")
        cluster.apply(id="j", command="true")
