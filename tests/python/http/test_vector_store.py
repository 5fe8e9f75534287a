"""The example in net/python answers as a brute-force search does, while its processes and the leader are killed."""

import concurrent.futures
import itertools
import json
import random
import sys
import threading

import numpy as np
from members import SOON, Member, wait_until
from programs import ROOT
from serving import serving

# The smallest segment holds 248 such rows.
DIMENSION = 64
FIELDS = [
    {"name": "id", "type": "FIELD_TYPE_INT64", "primary_key": True},
    {"name": "vector", "type": "FIELD_TYPE_FLOAT_VECTOR", "dimension": DIMENSION},
]
BATCH_ROWS = 4
BATCH_PAUSE = 0.04
# Small segments keep the hand-overs and compactions coming.
BATCHES_PER_SEAL = 8
LEASE = 2
EVERYTHING = 100_000


class Store:
    """The processes of the example, and users who remember what they have inserted."""

    def __init__(self, cluster):
        self.cluster, self.client = cluster, cluster.client
        self.directory = cluster.place / "vectors"
        self.proxy = Member("proxy")
        self.processes = {}

        self.ended = threading.Event()
        self.users = []
        # The vector of each row that was sent, by its id.
        self.vectors = []
        self.acknowledged = []
        # For each search that was right, how many rows had been acknowledged before it.
        self.searches = []

    def start(self, role, name, *flags):
        self.processes[name] = self.cluster.spawn(
            *("env", f"PYTHONPATH={ROOT / 'net/python'}", "OPENBLAS_NUM_THREADS=1", sys.executable),
            *(ROOT / "net/python/examples/vector_store", role, "--name", name, "--lease", LEASE),
            *("--endpoints", self.cluster.endpoints, "--directory", self.directory, *flags),
        )

    def post(self, path, **request):
        status, answer = self.proxy.request(path, json.dumps(request))
        return status, json.loads(answer)

    def inserts(self):
        chance = random.Random(1)

        for batch in itertools.count(1):
            ids = list(range(len(self.vectors), len(self.vectors) + BATCH_ROWS))
            vectors = [vector(chance) for _ in ids]
            self.vectors += vectors

            status, answer = self.post("/insert", ids=ids, vectors=vectors)
            assert status in (200, 503), answer
            if status == 200:
                self.acknowledged += ids

            if batch % BATCHES_PER_SEAL == 0:
                self.client.call("v1/segments/seal", collection="photos")
            if self.ended.wait(BATCH_PAUSE):
                return

    def searches_for(self, count):
        chance = random.Random(count)
        while not self.ended.is_set():
            self.search(vector(chance), count)

    def search(self, query, count):
        before = set(self.acknowledged)
        status, hits = self.post("/search", vector=query, count=count)
        assert status == 200, hits

        found = [hit["id"] for hit in hits]
        assert len(found) == len(set(found)), "a row is there twice"

        # A row that was not acknowledged before the search may be missing. If it is there, it is in its right place.
        ids = sorted(before.union(found))
        vectors = np.array([self.vectors[it] for it in ids]).reshape(-1, DIMENSION)
        best = sorted(zip(np.linalg.norm(vectors - query, axis=1).tolist(), ids, strict=True))[:count]
        assert not {it for _, it in best} - set(found), "acknowledged rows are missing"
        assert [(hit["distance"], hit["id"]) for hit in hits] == best

        self.searches.append(len(before))

    def until(self, what, look):
        """Waits, unless a user has failed."""

        def checked():
            for user in self.users:
                if user.done():
                    user.result()
            return look()

        return wait_until(what, checked, pause=0.05)

    def goes_on(self):
        """Waits until rows that are sent from now on were acknowledged, and then searched."""
        enough = len(self.acknowledged) + 2 * BATCH_ROWS
        self.until("searches find new rows", lambda: max(self.searches, default=0) >= enough)

    def hands_over(self):
        """Waits until a segment that is not yet opened has reached a query node."""
        newest = self.client.call("v2/routes/get", collection="photos")["newest"]

        def is_served():
            routes = self.client.call("v2/routes/get", collection="photos")["routes"]
            return any(it["segment"] > newest and it["nodes"] for it in routes)

        self.until("a new segment is served", is_served)

    def owners(self):
        return self.client.call("v2/channels/list")["channels"]

    def writer_with_a_checkpoint(self):
        return next((it["writer_name"] for it in self.owners() if int(it["checkpoint"] or 0) > 0), None)

    def fullest_node(self):
        nodes = self.client.call("v2/query-nodes/list")["nodes"]
        node = max(nodes, key=lambda it: it["segments"] - it["loading"])
        return node["name"] if node["segments"] > node["loading"] else None


def vector(chance):
    """Of small whole numbers, so that distances are exact however they are summed."""
    return chance.choices(range(-9, 10), k=DIMENSION)


def test_searches_are_exact_while_a_writer_a_query_node_and_the_leader_are_killed():
    with serving(3) as cluster, concurrent.futures.ThreadPoolExecutor() as threads:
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

        store.users = [threads.submit(store.searches_for, count) for count in (10, EVERYTHING)]
        store.users.append(threads.submit(store.inserts))
        try:
            kill_one_of_each(store)
        finally:
            store.ended.set()
        for user in store.users:
            user.result()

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
