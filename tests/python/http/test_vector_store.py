"""The example in net/python answers as a brute-force search does, while its processes and the leader are killed."""

from members import SOON
from serving import serving
from vector_store import DIMENSION, EVERYTHING, FIELDS, Store


def test_searches_are_exact_while_a_writer_a_query_node_and_the_leader_are_killed():
    with serving(3) as cluster:
        cluster.client.call("v1/collections/create", name="photos", fields=FIELDS, channels=2, segment_bytes=64 << 10)
        cluster.client.call("v2/collections/load", collection="photos")
        # Sealed segments are stored sooner, and half as many heartbeats spare the machine.
        cluster.client.call("v2/ticks/configure", settings={"reservation_ms": 500, "interval_ms": 100})

        store = Store(cluster)
        store.start("proxy", "proxy", "--listen", f"127.0.0.1:{store.proxy.port}")
        store.start("compactor", "compactor", "--keep-garbage", 0.5)
        for number in (1, 2):
            store.start("writer", f"writer-{number}")
            store.start("query-node", f"node-{number}")
        store.until("all have joined", lambda: len(cluster.client.call("v1/participants/list")["participants"]) == 5)

        with store.used_by(lambda: store.searches_for(10), lambda: store.searches_for(EVERYTHING), store.inserts):
            kill_one_of_each(store)

        # The last rows too, and now that none is under way.
        store.search([0] * DIMENSION, EVERYTHING)
        ended = [name for name, it in store.processes.items() if it.process.poll() is not None]
        assert not ended, "only those that were killed have ended"

        writer = store.processes["writer-3"].process
        writer.terminate()
        assert writer.wait(SOON) == 0
        assert "writer-3" not in [it["writer_name"] for it in store.owners()], "it has left before its lease has ended"


def test_the_store_outlasts_other_collections_and_a_new_one_of_its_name():
    def create(name, fields, channels):
        cluster.client.call("v1/collections/create", name=name, fields=fields, channels=channels)
        cluster.client.call("v2/collections/load", collection=name)

    with serving(1) as cluster:
        create("plain", FIELDS[:1], 1)
        create("photos", FIELDS, 1)
        store = Store(cluster)
        store.start("proxy", "proxy", "--listen", f"127.0.0.1:{store.proxy.port}")
        store.start("writer", "writer")
        store.start("query-node", "node")
        store.until("all have joined", lambda: len(cluster.client.call("v1/participants/list")["participants"]) == 3)

        for row, (dimension, channels) in enumerate([(DIMENSION, 2), (3, 1), (3, 1)]):
            cluster.client.call("v1/collections/drop", name="photos")
            create("photos", [FIELDS[0], {**FIELDS[1], "dimension": dimension}], channels)

            point = [1] * dimension
            assert store.post("/search", vector=point) == (200, [])
            status, answer = store.post("/insert", ids=[row], vectors=[point])
            assert status == 200, answer
            assert store.post("/search", vector=point) == (200, [{"id": row, "distance": 0}])

            cluster.client.call("v2/segments/flush", collection="photos")
            store.until("the segment is loaded", store.fullest_node)
            assert store.post("/search", vector=point) == (200, [{"id": row, "distance": 0}])


def kill_one_of_each(store):
    # The writer's successor begins in the middle of the row log, with rows that no file has.
    writer = store.until("a checkpoint", store.writer_with_a_checkpoint)
    node = store.until("a node with segments", store.fullest_node)
    store.processes.pop(writer).kill()
    store.processes.pop(node).kill()
    store.goes_on()

    # A living writer has to give a channel up, too.
    store.start("writer", "writer-3")
    store.cluster.leader().running.kill()
    store.goes_on()
    store.until("the new writer has a channel", lambda: any(it["writer_name"] == "writer-3" for it in store.owners()))
    store.hands_over()

    compactor = store.processes["compactor"]
    store.until("compactions", lambda: "has merged" in compactor.output() and "has deleted" in compactor.output())
    store.goes_on()
