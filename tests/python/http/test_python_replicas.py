"""Query nodes of the Python client fail, restart and join again; operators see it with the command line."""

import collections
import contextlib
import json
import threading
import weakref

import pytest
import quorate
from members import SOON, wait_until
from relay import Relay
from serving import serving

FIELDS = [{"name": "id", "type": "FIELD_TYPE_INT64", "primary_key": True}]
MEMORY = 1 << 20
# A row counts as 8 bytes until a node has loaded it.
ROWS = 1024
SIZE = 8 * ROWS


class Data:
    """Of a segment. Unlike a built-in value, it can be referred to weakly."""


class Fleet(contextlib.ExitStack):
    """Its nodes leave when its `with` block ends."""

    def __init__(self, cluster):
        super().__init__()
        self.cluster, self.client = cluster, cluster.client
        self.client.call("v1/collections/create", name="rows", fields=FIELDS)
        self.client.call("v2/collections/load", collection="rows")
        # The segment and epoch of each call of `load`, by node.
        self.loads = collections.defaultdict(list)
        self.alive = weakref.WeakSet()
        self.files = 0

    def node(self, name, before=lambda: None, client=None, size=SIZE, **options):
        def load(assignment):
            self.loads[name].append((assignment["copy"]["segment"], assignment["copy"]["epoch"]))
            before()
            self.alive.add(data := Data())
            return data, size

        options = {"memory_bytes": MEMORY, "labels": {"host": name}, **options}
        return self.enter_context(quorate.QueryNode(client or self.client, name, load=load, **options))

    def register(self, count=1):
        self.files += count
        files = [f"file-{it}" for it in range(self.files - count, self.files)]
        return [
            self.client.call("v2/segments/register", collection="rows", rows=ROWS, location=it)["id"] for it in files
        ]

    def served_by(self, node):
        return {it["segment"] for it in self.routes() if node.id in it["nodes"]}

    def routes(self):
        return self.client.call("v2/routes/get", collection="rows")["routes"]

    def serves(self, node, segments):
        wait_until(f"query node {node.id} serves {segments}", lambda: self.served_by(node) == set(segments))

    def remove(self, node):
        removed = node.id
        self.client.call("v1/participants/remove", id=removed)
        wait_until("it has joined again", lambda: node.id != removed)

    def findings(self):
        return {it["kind"]: it["cause"] for it in self.client.call("v2/doctor/examine")["findings"]}

    def can_stop(self, *words):
        return self.cluster.quorate("query-node", "can-stop", *words, check=False)


@pytest.fixture
def fleet():
    with serving(1) as cluster, Fleet(cluster) as fleet:
        yield fleet


def test_a_failed_load_is_reported_and_goes_to_another_node(fleet):
    def fail():
        # Too long for a report, with a character across the limit and one that UTF-8 lacks.
        raise OSError("no disk \udc80" + "é" * 300)

    fleet.node("broken", fail)
    segments = fleet.register(4)
    cause = wait_until("a finding", lambda: fleet.findings().get("query-node-failing"))
    assert "(broken)" in cause and "OSError: no disk" in cause

    fleet.serves(fleet.node("good"), segments)
    assert len(fleet.loads["broken"]) == len(set(fleet.loads["broken"])), "no epoch is loaded twice"


def test_a_node_retries_by_itself_and_joins_again_in_a_cluster_at_level_10(fleet):
    def fail_once():
        if len(fleet.loads["node"]) == 1:
            raise OSError("not yet")

    (segment,) = fleet.register()
    fleet.cluster.quorate("level", "hold", 10)
    wait_until("level 10", lambda: fleet.client.call("v1/cluster/status")["feature_level"] == 10)
    with pytest.raises(quorate.Refused, match="feature level"):
        fleet.node("named", identity="named")

    node = fleet.node("node", fail_once, labels={}, cached=lambda: [segment])
    fleet.serves(node, [segment])
    first, second = fleet.loads["node"]
    assert first == second

    fleet.remove(node)
    fleet.serves(node, [segment])


@pytest.mark.parametrize("identity", ["", "node"])
def test_a_node_that_joins_again_loads_nothing_twice(fleet, identity):
    node = fleet.node("node", identity=identity)
    # More than the masters assign at a time.
    segments = fleet.register(70)
    fleet.serves(node, segments)

    fleet.remove(node)
    fleet.serves(node, segments)
    assert sorted(segment for segment, _ in fleet.loads["node"]) == segments


def test_a_node_waits_for_its_identity_and_frees_what_it_does_not_get_back(fleet, caplog):
    old = fleet.node("old", identity="twin")
    kept, deleted = fleet.register(2)
    fleet.serves(old, [kept, deleted])

    first_id = old.id
    new = fleet.node("new", identity="twin")
    wait_until("the warning", lambda: "waits until its identity is free" in caplog.text)
    fleet.serves(new, [kept, deleted])
    assert old.id == first_id
    with pytest.raises(quorate.NotServed):
        old.segments([kept])

    fleet.client.call("v2/segments/delete", id=deleted)
    new.leave()
    wait_until("it has joined again", lambda: old.id != first_id)
    fleet.serves(old, [kept])
    wait_until("the other data is freed", lambda: len(fleet.alive) == 1)
    assert len(fleet.loads["old"]) == 2


def test_the_cache_makes_room_for_a_load(fleet):
    alive = []
    old = fleet.node("old", lambda: alive.append(len(fleet.alive)), identity="twin", memory_bytes=SIZE)
    (deleted,) = fleet.register()
    fleet.serves(old, [deleted])

    # While it is kept out, its segment gives way to another one.
    first_id = old.id
    with quorate.Participant(
        fleet.client, quorate.Role.QUERY_NODE, "new", identity="twin", memory_bytes=SIZE, lease=60
    ):
        fleet.client.call("v2/segments/delete", id=deleted)
        (added,) = fleet.register()
    wait_until("it has joined again", lambda: old.id != first_id)
    fleet.serves(old, [added])
    assert alive == [0, 0]


def test_a_node_gets_the_segments_on_its_disk(fleet):
    fleet.client.call("v2/collections/load", collection="rows", load_timeout_ms=3_600_000)
    resume = threading.Event()
    fleet.node("stuck", lambda: resume.wait(SOON))
    segments = fleet.register(3)

    with Relay(fleet.cluster.masters[0]) as relay:
        with fleet.node("node", client=relay.client, cached=lambda: iter(segments)) as node:
            fleet.serves(node, segments)
        assert [it["cached"] for it in relay.requests if "cached" in it] == [segments]
    resume.set()


def test_can_stop_wait_and_doctor_count_loaded_replicas(fleet):
    load = ("collection", "load", "rows", "--replicas", 2, "--wait")
    first = fleet.node("first", identity="one")
    added = fleet.cluster.quorate("segment", "register", "rows", "file", "--rows", ROWS, "-o", "json")
    fleet.serves(first, [json.loads(added.stdout)["id"]])
    assert (
        "is that of segment"
        in fleet.cluster.quorate("segment", "register", "rows", "file", "--rows", 1, check=False).stderr
    )

    resume = threading.Event()
    fleet.node("second", lambda: resume.wait(SOON))
    assert "fewer than 2 loaded replicas" in fleet.cluster.quorate(*load, "100ms", check=False).stderr
    wait_until("the second replica is being loaded", lambda: fleet.loads["second"])
    refused = fleet.can_stop("one")
    assert refused.returncode == 1 and "no other node serves 1 of its segments" in refused.stderr
    assert fleet.can_stop("second").returncode == 0
    assert fleet.can_stop("third").returncode == 1
    assert "segments-under-replicated" in fleet.findings()

    resume.set()
    assert fleet.can_stop(first.id, "--wait", f"{SOON}s").returncode == 0
    fleet.cluster.quorate(*load, f"{SOON}s")
    assert "segments-under-replicated" not in fleet.findings()


def test_doctor_finds_a_node_whose_last_replica_exceeds_its_memory(fleet):
    fleet.serves(fleet.node("small", size=2 * MEMORY), fleet.register())
    assert "(small)" in wait_until("a finding", lambda: fleet.findings().get("query-node-overfull"))

    fleet.node("large", size=2 * MEMORY, memory_bytes=8 * MEMORY)
    wait_until("the end of the finding", lambda: "query-node-overfull" not in fleet.findings())


def test_doctor_finds_replicas_in_one_failure_domain(fleet):
    def load(label):
        return fleet.cluster.quorate("collection", "load", "rows", "--replicas", 2, "--spread", label).stderr

    def advice():
        findings = fleet.client.call("v2/doctor/examine")["findings"]
        return "".join(json.dumps(it) for it in findings if it["kind"] == "segments-colocated")

    for name in "a1", "a2":
        fleet.node(name, labels={"host": name, "zone": "a"})
    fleet.register(3)

    assert 'no query node has the label "zome"' in load("zome")
    wait_until("a finding", lambda: "no query node has the label `zome`" in advice())
    assert load("zone") == ""
    wait_until("another finding", lambda: "another `zone`" in advice() and "3 of the segments" in advice())

    fleet.node("b1", labels={"host": "b1", "zone": "b"})
    wait_until(
        "the spread",
        lambda: (
            not fleet.client.call("v2/collections/describe-partition", collection="rows")["statistics"]["colocated"]
        ),
    )
    assert advice() == ""


def test_a_file_that_no_node_can_load_is_one_finding(fleet):
    def fail():
        raise FileNotFoundError("file-0")

    for name in "one", "two":
        fleet.node(name, fail)
    fleet.register()
    wait_until("a finding", lambda: "2 query nodes have the same" in fleet.findings().get("query-node-failing", ""))


@pytest.mark.parametrize(
    "change", ["query-node drain one", "query-node drain node", "collection load rows --required pool=gpu"]
)
def test_wait_and_doctor_notice_replicas_that_cannot_move(fleet, change):
    segments = fleet.register()
    fleet.serves(fleet.node("node", identity="one"), segments)

    fleet.cluster.quorate(*change.split())
    wait_until("a finding", lambda: "segments-unassigned" in fleet.findings())
    refused = fleet.cluster.quorate("collection", "wait", "rows", "--within", "100ms", check=False)
    assert refused.returncode == 1 and "1 have no eligible query node" in refused.stderr

    may_load = threading.Event()
    other = fleet.node("other", before=may_load.wait, labels={"pool": "gpu"})
    wait_until("the load begins", lambda: fleet.loads["other"])
    refused = fleet.cluster.quorate("collection", "wait", "rows", "--within", "100ms", check=False)
    may_load.set()
    assert refused.returncode == 1 and "1 are moving" in refused.stderr

    fleet.cluster.quorate("collection", "wait", "rows")
    assert fleet.served_by(other) == set(segments)

    fleet.cluster.quorate("collection", "release", "rows")
    assert "is not loaded" in fleet.cluster.quorate("collection", "wait", "rows", check=False).stderr


def test_a_proxy_writes_only_to_its_collections(fleet):
    with pytest.raises(TypeError, match="a list of names"):
        quorate.Proxy(fleet.client, "proxy", collections="rows")

    with quorate.Proxy(fleet.client, "proxy", collections=["rows"]) as proxy:
        for collection in "other", None:
            with pytest.raises(ValueError, match="writes only to rows"), proxy.write(collection):
                pass
        with proxy.write("rows") as timestamp:
            assert timestamp > 0


def test_a_reader_follows_the_routes_and_keeps_them_without_masters(fleet):
    def last_known():
        try:
            return set(reader.routes(stale=True).segments)
        except quorate.NotServed:
            return None

    node = fleet.node("node")
    with quorate.Reader(fleet.client, "rows") as reader:
        before = reader.routes()
        segments = fleet.register()
        fleet.serves(node, segments)
        assert (list(reader.routes().segments), before.segments) == (segments, {})

        fleet.client.call("v2/collections/release", collection="rows")
        wait_until("the routes are discarded", lambda: last_known() is None)
        fleet.client.call("v2/collections/load", collection="rows")
        wait_until("the new routes are followed", lambda: last_known() == set(segments))

        node.leave()
        fleet.cluster.masters[0].running.kill()
        assert last_known() == set(segments)
