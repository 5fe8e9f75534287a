"""The processes of the example in net/python, and users who check each answer against a brute-force search."""

import concurrent.futures
import contextlib
import itertools
import json
import random
import sys
import threading

import numpy as np
from members import SOON, Member, wait_until
from programs import ROOT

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
EXAMPLE = ROOT / "net/python/examples/vector_store"
# Runs the example on storage that takes a while for each file.
SLOWLY = f"""
import numpy, runpy, time
load = numpy.load
numpy.load = lambda path: time.sleep(0.2) or load(path)
runpy.run_path({str(EXAMPLE)!r}, run_name="__main__")
"""


class Store:
    """The processes of the example, and users who remember what they have inserted."""

    def __init__(self, cluster, lease=LEASE):
        self.cluster, self.client = cluster, cluster.client
        self.directory = cluster.place / "vectors"
        self.lease = lease
        self.proxy = Member("proxy")
        self.processes = {}

        self.ended = threading.Event()
        self.users = []
        # The vector of each row that was sent, by its id.
        self.vectors = []
        self.acknowledged = []
        # For each search that was right, how many rows had been acknowledged before it.
        self.searches = []

    def start(self, role, name, *flags, is_slow=False):
        self.processes[name] = self.cluster.spawn(
            *("env", f"PYTHONPATH={ROOT / 'net/python'}", "OPENBLAS_NUM_THREADS=1", sys.executable),
            *(("-c", SLOWLY) if is_slow else (EXAMPLE,)),
            *(role, "--name", name, "--lease", self.lease),
            *("--endpoints", self.cluster.endpoints, "--directory", self.directory, *flags),
        )
        return self.processes[name]

    def run(self, role, *flags, code=0):
        """Runs a role that ends by itself, and returns its output."""
        running = self.start(role, role, *flags)
        assert running.process.wait(SOON) == code, running.output()
        return self.processes.pop(role).output()

    def stop(self, name):
        process = self.processes.pop(name).process
        process.terminate()
        assert process.wait(SOON) == 0

    @contextlib.contextmanager
    def used_by(self, *users):
        with concurrent.futures.ThreadPoolExecutor() as threads:
            self.users = [threads.submit(user) for user in users]
            try:
                yield
            finally:
                self.ended.set()

        for user in self.users:
            user.result()

    def post(self, path, **request):
        status, answer = self.proxy.request(path, json.dumps(request))
        return status, json.loads(answer)

    def new_rows(self, count):
        chance = random.Random(len(self.vectors))
        ids = list(range(len(self.vectors), len(self.vectors) + count))
        vectors = [vector(chance) for _ in ids]
        self.vectors += vectors
        return ids, vectors

    def insert(self):
        ids, vectors = self.new_rows(BATCH_ROWS)
        status, answer = self.post("/insert", ids=ids, vectors=vectors)
        assert status in (200, 503), answer
        if status == 200:
            self.acknowledged += ids
        return status == 200

    def insert_surely(self):
        self.until("an insert is acknowledged", self.insert)

    def import_rows(self, count):
        ids, vectors = self.new_rows(count)
        file = self.cluster.place / f"rows-{ids[0]}.npz"
        np.savez(file, ids=ids, vectors=vectors)
        self.run("import", "--file", file)
        self.acknowledged += ids
        return file

    def inserts(self):
        for batch in itertools.count(1):
            self.insert()
            if batch % BATCHES_PER_SEAL == 0:
                self.client.call("v1/segments/seal", collection="photos")
            if self.ended.wait(BATCH_PAUSE):
                return

    def searches_for(self, count):
        chance = random.Random(count)
        while not self.ended.is_set():
            self.search(vector(chance), count)

    def search(self, query, count, **options):
        before = set(self.acknowledged)
        status, hits = self.post("/search", vector=query, count=count, **options)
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

    def has_all_rows(self, **options):
        self.search([0] * DIMENSION, EVERYTHING, **options)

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

    def await_participants(self, count):
        self.until("all have joined", lambda: len(self.client.call("v1/participants/list")["participants"]) == count)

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
