"""The example in net/python stays correct and available through restarts, outages and a restore."""

import re
import shlex

import numpy as np
from members import SOON, Member
from programs import DOCS
from serving import serving
from vector_store import DIMENSION, FIELDS, Store

SEGMENT_ROWS = 248
# No lease ends unless a test means it to.
LONG_LEASE = 60
ZONES = {"a1": "a", "a2": "a", "b1": "b", "b2": "b"}


def create(cluster, name="photos", **load):
    cluster.client.call("v2/ticks/configure", settings={"reservation_ms": 500, "interval_ms": 100})
    cluster.client.call("v1/collections/create", name=name, fields=FIELDS, segment_bytes=64 << 10)
    cluster.client.call("v2/collections/load", collection=name, **load)


def start_proxy_and_writer(store):
    store.start("proxy", "proxy", "--listen", f"127.0.0.1:{store.proxy.port}")
    store.start("writer", "writer")


def places(store):
    """The identities of the nodes that have each segment, or are to get it."""
    listed = store.client.call("v2/query-nodes/list")
    identities = {it["participant"]: it["identity"] for it in listed["nodes"] + listed["away"]}
    segments = [it["id"] for it in store.client.call("v1/segments/list")["segments"]]
    copies = {segment: store.client.call("v2/segments/get", id=segment)["copies"] for segment in segments}
    return {segment: sorted(identities.get(it["node"], "") for it in copies[segment]) for segment in segments}


def await_replicas(store):
    def are_loaded():
        described = store.client.call("v2/collections/describe", name="photos")
        sums = described["statistics"]
        return not described["is_changing"] and sums["loaded_replicas"] == 2 * sums["flushed"]

    store.until("two loaded replicas of each segment", are_loaded)


def test_searches_are_exact_through_a_rolling_restart_and_the_loss_of_a_zone():
    def start_node(name):
        # Only the nodes that are killed need a lease that ends.
        options = ("--zone", ZONES[name], "--host", name, "--identity", name, "--restart-grace", 600)
        store.start("query-node", name, *options, "--lease", 5, is_slow=True)
        store.until(f"{name} has joined", lambda: name in running())

    def running():
        return {it["identity"]: it for it in cluster.client.call("v2/query-nodes/list")["nodes"]}

    def searches_go_on():
        enough = len(store.searches) + 2
        store.until("more searches", lambda: len(store.searches) >= enough)

    with serving(1) as cluster:
        create(cluster, replicas=2, spread="zone")
        store = Store(cluster, LONG_LEASE)
        start_proxy_and_writer(store)
        for name in ZONES:
            start_node(name)
        store.import_rows(8 * SEGMENT_ROWS)
        await_replicas(store)
        before = places(store)
        assert all([ZONES[it] for it in names] == ["a", "b"] for names in before.values()), before
        store.await_participants(6)
        store.insert_surely()

        with store.used_by(lambda: store.searches_for(10)):
            for name in "a1", "b1", "a2", "b2":
                cluster.quorate("query-node", "can-stop", name, "--wait", f"{SOON}s")
                store.stop(name)
                assert cluster.client.call("v2/query-nodes/list")["unserved"] == 0
                start_node(name)
            await_replicas(store)
            assert {segment: names for segment, names in places(store).items() if names} == before

            for name in "a1", "a2":
                store.processes.pop(name).kill()
            searches_go_on()
            store.until("the zone's leases have ended", lambda: set(running()) == {"b1", "b2"})
            assert cluster.client.call("v2/query-nodes/list")["unserved"] == 0
            searches_go_on()

        store.insert_surely()
        store.has_all_rows()
        assert cluster.quorate("query-node", "can-stop", "b1", check=False).returncode == 1


def test_a_dead_proxy_stalls_no_other_collection_and_stale_searches_need_no_master():
    with serving(1) as cluster:
        create(cluster)
        create(cluster, "films")
        store = Store(cluster, LONG_LEASE)
        start_proxy_and_writer(store)
        store.start("query-node", "node")
        films = store.start("proxy", "films", "--collection", "films", "--listen", f"127.0.0.1:{Member('films').port}")
        store.await_participants(4)

        films.kill()
        killed_at = cluster.client.timestamp()
        store.insert_surely()
        store.has_all_rows()
        cluster.client.call("v2/segments/flush", collection="photos")
        store.until("the segment is loaded", store.fullest_node)
        store.insert_surely()
        store.has_all_rows()
        assert cluster.client.call("v2/ticks/get")["proxies"]["tick"] < killed_at, "the dead proxy is still waited for"

        cluster.masters[0].running.kill()
        store.has_all_rows(stale=True)
        assert store.post("/search", vector=[0] * DIMENSION, stale="no")[0] == 400


def test_an_import_is_found_at_once_and_is_not_repeated():
    with serving(1) as cluster:
        create(cluster)
        store = Store(cluster, LONG_LEASE)
        start_proxy_and_writer(store)
        store.start("query-node", "node")
        store.await_participants(3)
        store.has_all_rows()

        file = store.import_rows(SEGMENT_ROWS + 1)
        store.has_all_rows()
        assert "imported before" in store.run("import", "--file", file)
        store.has_all_rows()

        np.savez(file, ids=[1], vectors=[[1, 2]])
        assert f"must have {DIMENSION} finite numbers" in store.run("import", "--file", file, code=1)
        assert [it["rows"] for it in cluster.client.call("v1/segments/list")["segments"]] == [SEGMENT_ROWS, 1]


def runbook_commands():
    """The arguments of the example in the runbook."""
    section = (DOCS / "operations/backups.md").read_text().partition("## Repair a vector database")[2]
    return [
        shlex.split(it, comments=True) for it in re.findall(r"python net/python/examples/vector_store (.*)", section)
    ]


def test_the_repair_after_a_restore_neither_loses_nor_duplicates_rows():
    def insert_and_flush():
        store.insert_surely()
        cluster.client.call("v2/segments/flush", collection="photos")

    with serving(1) as cluster:
        create(cluster)
        store = Store(cluster, lease=3)
        start_proxy_and_writer(store)
        store.start("query-node", "node")
        store.await_participants(3)

        # The backup has a segment whose file stays, one whose file is deleted later, and a growing one.
        store.import_rows(SEGMENT_ROWS)
        insert_and_flush()
        store.insert_surely()
        backup = cluster.place / "backup.snapshot"
        cluster.quorate("snapshot", "save", backup)

        # It lacks more rows of the growing segment, a flushed segment, an import, a compaction and a growing segment.
        insert_and_flush()
        insert_and_flush()
        store.import_rows(3)
        compactor = store.start("compactor", "compactor", "--keep-garbage", 0)
        compactor.says("has deleted")
        store.insert_surely()
        store.has_all_rows()

        for name in list(store.processes):
            store.processes.pop(name).kill()
        master = cluster.masters[0]
        master.running.kill()
        (cluster.place / master.name).rename(cluster.place / "lost")
        cluster.quorate("snapshot", "restore", backup, *cluster.server(master)[1:])
        cluster.start_master(master)

        start_proxy_and_writer(store)
        store.start("query-node", "node")
        (repair,) = runbook_commands()
        assert "whose file is gone" in store.run(*repair)
        store.has_all_rows()

        store.insert_surely()
        assert "has added 0 missing rows" in store.run(*repair)
        store.has_all_rows()
