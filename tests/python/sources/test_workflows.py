"""The three workflows of DM's `pkg/ha/doc.go`, and what else moves a source."""

import json
import os
import pathlib
import re
import signal

import pytest
from fleet import has, tour
from members import b64, run, wait_until
from migration import SHORT, Migration, copied, grow, read, started
from programs import EXAMPLES, PROGRAM, ROOT


def test_the_steps_0_to_23_from_a_new_cluster_to_a_removed_worker() -> None:
    with started() as cluster:  # 0
        worker = cluster.worker("w")  # 1
        cluster.row("worker list", name="w", stage="free")  # 2
        cluster.source("s", enable_relay=True)  # 3
        assert cluster.json("source list")["sources"][0]["worker"] == "w"  # 4
        grow("s")
        cluster.row("relay status", stage="Running", position=str(len(read("s.log"))))  # 5, 6
        cluster.task("t", "s")  # 7, 8
        cluster.row("task status", expected="Running", stage="Running")  # 9, 10
        grow("s")
        copied("t", "s")  # 11
        has(cluster("task pause t"), "is paused")  # 12, 13
        assert cluster.json("task status")["subtasks"][0]["stage"] == "Paused"  # 14
        before = read("t/s")
        grow("s")
        cluster.row("relay status", position=str(len(read("s.log"))))
        assert read("t/s") == before
        cluster("task resume t")  # 15
        copied("t", "s")
        cluster("task stop t")  # 16
        assert cluster.json("task status") == {"subtasks": []}  # 17
        wait_until("the second stop", lambda: worker.output().count("task t on s ends: Stopped") == 2)  # 18
        before = read("t/s")
        grow("s")
        cluster.row("relay status", stage="Running", position=str(len(read("s.log"))))  # 19
        assert read("t/s") == before
        cluster("source delete s")  # 20
        cluster.row("worker list", stage="free")
        records = cluster("kv list /_frame/ --keys-only")
        assert "workers/w" in records and not re.search("sources/|bounds|subtasks/", records), records  # 21
        wait_until("the relay log is gone", lambda: not os.listdir("w/quorate-worker"))
        worker.process.terminate()  # 22
        assert worker.process.wait() == 0
        assert cluster.json("worker list")["workers"][0]["stage"] == "offline"
        cluster("worker remove w")  # 23
        assert cluster.json("worker list") == {"workers": []}


@pytest.mark.stage("extended")
def test_a_worker_with_a_relay_and_subtasks_fails() -> None:
    with started() as cluster:
        old = cluster.worker("old", lease=SHORT)
        cluster.source("s", enable_relay=True)
        cluster.worker("new")
        grow("s")
        for task in ("runs", "rests"):
            cluster.task(task, "s")
            copied(task, "s")
        cluster("task pause rests")
        epoch, rested = cluster.row("source list", worker="old")["epoch"], read("rests/s")
        old.kill()
        # What a crash leaves behind a checkpoint.
        with open("runs/s", "a") as target:
            target.write("half a li" * 1000)
        grow("s")
        assert cluster.row("source list", worker="new")["epoch"] > epoch
        cluster.row("worker list", name="old", stage="offline")
        cluster.row("relay status", worker="new", stage="Running")
        cluster.row("task status rests", expected="Paused", stage="Paused")
        copied("runs", "s")
        assert read("rests/s") == rested


@pytest.mark.stage("extended")
def test_the_leader_changes() -> None:
    with started(3) as cluster:
        worker = cluster.worker("w")
        cluster.worker("spare")
        cluster.source("s", "--worker w")
        cluster.task("t", "s")
        before = cluster.row("source list", worker="w")
        cluster.row("task status", stage="Running")
        leader = next(it for it in cluster.http("GET", "/api/v1/cluster/masters")["data"] if it["leader"])
        cluster.masters[int(leader["name"]) - 1].running.kill()
        grow("s")
        cluster.row("task status", position=str(len(read("s.log"))))
        assert cluster.row("source list") == before and worker.output().count("task t on s begins") == 1
        cluster.source("other")
        cluster.row("source list", name="other", worker="spare")


def test_a_worker_without_masters_stops_and_goes_on_when_they_are_back() -> None:
    with started() as cluster:
        worker = cluster.worker("w", lease=SHORT)
        cluster.source("s")
        cluster.task("t", "s")
        cluster.row("task status", stage="Running")
        cluster.masters[0].running.process.send_signal(signal.SIGSTOP)
        worker.says("task t on s ends")
        grow("s")
        cluster.masters[0].running.process.send_signal(signal.SIGCONT)
        copied("t", "s")


def test_a_frozen_worker_writes_nothing_when_it_wakes() -> None:
    with started() as cluster:
        frozen = cluster.worker("frozen", lease=SHORT)
        cluster.source("s")
        cluster.worker("other")
        cluster.task("t", "s")
        grow("s")
        cluster.row("task status", position=str(len(read("s.log"))))
        frozen.process.send_signal(signal.SIGSTOP)
        grow("s")
        copied("t", "s")
        cluster("task pause t")
        before = read("t/s"), read("t/.s.checkpoint")
        grow("s")
        frozen.process.send_signal(signal.SIGCONT)
        cluster.row("worker list", name="frozen", stage="free")
        frozen.says("task t on s ends")
        assert (read("t/s"), read("t/.s.checkpoint")) == before


def test_a_source_is_transferred_and_brought_back_to_its_relay_log() -> None:
    with started() as cluster:
        workers = {name: cluster.worker(name) for name in "abc"}
        cluster.source("s")
        cluster.task("t", "s")
        cluster("relay start -s s c")
        cluster.row("worker list", name="c", stage="relay")
        grow("s")
        has(cluster("source transfer s b"), "goes to b when a has stopped")
        grow("s")
        copied("t", "s")
        workers["b"].process.terminate()
        cluster.row("source list", worker="c")
        cluster.worker("b")
        has(cluster("source rebalance"), "goes to b")
        cluster.row("source list", worker="b", releasing=False)
        has(cluster("source rebalance"), "no source has a better")


def test_the_relay_log_has_what_the_source_has_lost() -> None:
    with started() as cluster:
        cluster.worker("w")
        cluster.source("s", enable_relay=True)
        grow("s", 50_000)
        whole = read("s.log")
        cluster.row("relay status", position=str(len(whole)))
        cluster("relay pause -s s")
        cluster.row("relay status", stage="Paused")
        os.remove("s.log")
        cluster.task("t", "s", flags="--no-wait")
        cluster.row("task status", stage="Paused", error="No such file")
        assert read("t/s") == whole
        pathlib.Path("s.log").write_bytes(whole)
        grow("s")
        copied("t", "s")


def test_a_load_stays_with_its_dump() -> None:
    with started() as cluster:
        loader = cluster.worker("loader", lease=SHORT)
        cluster.source("s")
        cluster.worker("other")
        grow("s")
        # The load cannot get past a target that is a file.
        pathlib.Path("all").touch()
        cluster.task("all", "s", task_mode="all", code=1)
        cluster.row("task status", unit="load", stage="Paused")
        has(cluster("source transfer s other", code=1), "is being loaded from a dump on worker loader")
        loader.kill()
        cluster.row("source list", worker=None, waiting="its dump is on worker loader")
        os.remove("all")
        grow("s")
        cluster.worker("loader")
        cluster.row("task status", unit="sync", worker="loader")
        copied("all", "s")
        cluster("source transfer s other")
        cluster.task("once", "s", task_mode="full")
        cluster.row("task status once", stage="Finished")
        copied("once", "s")
        has(cluster("task resume once"), "is Finished: nothing is done")
        wait_until("the dumps are gone", lambda: not os.listdir("loader/quorate-worker") + os.listdir("other/quorate-worker"))


def test_workers_of_ones_own_in_rust_and_over_http() -> None:
    with started() as cluster:
        cluster.source("s")
        cluster.task("t", "s")
        grow("s", 7)
        me = {"name": "plain", "incarnation": 5}
        cluster.http("POST", "/v1/workers/register", {**me, "ttl_ms": 60_000})
        assert cluster.http("POST", "/v1/workers/heartbeat", me)["subtasks"][0]["subtask"]["task"] == "t"
        assert cluster.http("POST", "/v3/kv/range", {"key": b64("/_frame/bounds-by-worker/plain")})["count"] == "1"
        watch = cluster.start(*cluster.words, "kv", "watch", "/_frame/bounds-by-worker/", "--prefix", "--revision", revision(cluster))
        cluster.start(EXAMPLES / "line_counter", "own", cluster.address)
        cluster.http("POST", "/v1/workers/leave", me)
        cluster.row("task status", worker="own", position="7 lines")
        watch.says("/_frame/bounds-by-worker/own")


def revision(cluster: Migration) -> str:
    return str(cluster.http("POST", "/v3/kv/range", {"key": b64("/_frame/level")})["header"]["revision"])


def test_the_demo_keeps_its_promises() -> None:
    summary = json.loads(run(PROGRAM, "-o", "json", "demo", "sources", seconds=180).stdout)
    assert summary["ok"] and summary["figures"]["lines"] > 1000, summary


def test_the_tour_prints_what_its_page_shows() -> None:
    tour((ROOT / "docs/guides/data-migration.md").read_text())
