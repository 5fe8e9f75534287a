"""`Writer` and `QueryNode` follow the protocol, whatever their callbacks and the masters do."""

import _thread
import asyncio
import collections
import signal
import sys
import threading
import weakref

import numpy as np
import pytest
import quorate
from members import SOON, wait_until
from relay import Relay
from serving import serving

FIELDS = [{"name": "id", "type": "FIELD_TYPE_INT64", "primary_key": True}]
HEARTBEAT = "v2/participants/heartbeat"


class Store:
    """A store in this process. `before[name]` runs first in the callback of that name, and may replace its result."""

    def __init__(self, cluster):
        self.cluster, self.client = cluster, cluster.client
        self.client.call("v2/ticks/configure", settings={"reservation_ms": 500, "interval_ms": 50})
        self.id = self.client.call("v1/collections/create", name="rows", fields=FIELDS, channels=2)["id"]
        self.client.call("v2/collections/load", collection="rows")

        self.logs, self.files = [[], []], {}
        self.before = collections.defaultdict(lambda: lambda *_: None)
        self.loses = lambda route: False
        self.relay = cluster.enter_context(Relay(cluster.masters[0], lambda route, _: self.loses(route)))

        client = self.relay.client
        self.proxy = cluster.enter_context(quorate.Proxy(self.client, "proxy", lease=60))
        self.writer = cluster.enter_context(quorate.Writer(client, "writer", read=self.read, store=self.store))
        # 0 asks for the masters' default lease.
        self.node = cluster.enter_context(
            quorate.QueryNode(client, "node", load=self.load, memory_bytes=1 << 30, lease=0)
        )

    def read(self, ownership, position):
        log = list(self.logs[ownership["channel"]])
        return self.before["read"](ownership["channel"]) or (log[int(position or 0) :], b"%d" % len(log))

    def store(self, ownership, segment, data):
        location = f"{segment}-{ownership['epoch']}"
        result = self.before["store"](ownership["channel"])
        self.files[location] = ownership["channel"], data
        return result or location

    def load(self, assignment):
        channel, data = self.files[assignment["location"]]
        return self.before["load"](channel) or (data, len(data))

    def insert(self, channel, row):
        while True:
            reply = self.client.call(
                "v1/segments/assign", demands=[{"collection": self.id, "channel": channel, "rows": 1}]
            )
            segment = reply["assignments"][0]["rooms"][0]["segment"]
            with self.proxy.write() as timestamp:
                if timestamp < reply["expires"]:
                    self.logs[channel].append(quorate.Batch(segment=segment, timestamp=timestamp, rows=1, data=row))
                    return segment

    def seal(self):
        self.client.call("v1/segments/seal", collection="rows")

    def routes(self):
        return self.client.call("v2/routes/get", collection="rows")

    def loaded(self):
        return {it["segment"] for it in self.routes()["routes"] if it["nodes"]}

    def read_with(self, routes):
        rows = [
            row
            for data in self.node.segments(it["segment"] for it in routes["routes"] if not it["ended"])
            for row in data
        ]
        read = {"timestamp": self.client.timestamp(), "version": routes["version"], "newest": routes["newest"]}
        for channel in routes["channels"]:
            rows += self.writer.rows(channel["status"]["ownership"], segments=channel["segments"], **read)
        return sorted(rows)

    def search(self):
        def answer():
            try:
                routes = self.routes()
                return routes["complete"] and [self.read_with(routes)]
            except quorate.NotServed:
                return None

        return wait_until("a read is served", answer)[0]

    def heartbeats(self, member):
        return sum(it.get("participant") == member.id and "channels" in it for it in list(self.relay.requests))

    def wait_for_heartbeats(self, member):
        enough = self.heartbeats(member) + 5
        wait_until("more heartbeats", lambda: self.heartbeats(member) >= enough)


@pytest.fixture
def store():
    with serving(1) as cluster:
        store = Store(cluster)
        assert store.search() == []
        yield store


def test_rows_are_served_once_on_their_way_to_a_query_node_and_old_routes_are_refused(store):
    segments = {store.insert(0, "a"), store.insert(0, "b"), store.insert(1, "c")}
    old = store.routes()
    assert store.search() == ["a", "b", "c"]

    def is_handed_over():
        assert store.search() == ["a", "b", "c"]
        try:
            assert store.read_with(old) == ["a", "b", "c"]
        except quorate.NotServed as error:
            return "version" in str(error) and store.loaded() == segments

    store.seal()
    wait_until("the writer has forgotten the rows", is_handed_over)


def test_routes_are_incomplete_while_a_collection_is_loaded_again(store):
    segment = store.insert(0, "a")
    store.seal()
    wait_until("the segment is loaded", lambda: store.loaded() == {segment})
    routes = quorate.Routes()
    routes.apply(store.routes())
    assert routes.complete

    # The masters' reply until they have listed all segments. That moment is too short to wait for.
    loading = {**store.routes(), "reset": True, "complete": False, "routes": [], "channels": []}
    del loading["position"]
    routes.apply(loading)
    assert (routes.complete, routes.position) == (False, None)


def test_numpy_integers_do_not_wrap_and_segments_may_be_an_iterator(store):
    demand = {"collection": store.id, "rows": 256}
    with store.proxy.write() as timestamp:
        (room,) = store.client.call("v1/segments/assign", demands=[demand])["assignments"][0]["rooms"]
        segment = np.array(room["segment"])
        store.logs[0] += [
            quorate.Batch(segment=segment, timestamp=timestamp, rows=np.uint8(128), data=it) for it in "ab"
        ]
    assert store.search() == ["a", "b"]

    routes = store.routes()
    read = {"timestamp": timestamp, "version": routes["version"], "newest": routes["newest"]}
    ownership = routes["channels"][0]["status"]["ownership"]
    assert store.writer.rows(ownership, segments=iter([0, segment]), **read) == ["a", "b"]
    with pytest.raises(ValueError, match="a segment is '7'"):
        store.writer.rows(ownership, segments=["7"], **read)

    store.seal()
    wait_until("the segment is loaded", store.loaded)
    assert [it["rows"] for it in store.client.call("v1/segments/list")["segments"]] == [256]


def test_a_slow_finalizer_holds_up_neither_heartbeats_nor_searches(store):
    blocked, resume = threading.Event(), threading.Event()

    def load(_):
        data = np.array(["a"])
        weakref.finalize(data, lambda: blocked.set() or resume.wait(SOON))
        return data, 1

    store.before["load"] = load
    store.insert(0, "a")
    store.seal()
    wait_until("the segment is loaded", store.loaded)
    store.client.call("v2/collections/release", collection="rows")
    assert blocked.wait(SOON)

    store.wait_for_heartbeats(store.node)
    assert store.node.segments([]) == []
    resume.set()


def test_a_row_behind_the_tick_is_discarded(store):
    early = store.client.timestamp()
    segment = store.insert(0, "a")
    assert store.search() == ["a"]

    store.logs[0].append(quorate.Batch(segment=segment, timestamp=early, rows=1, data="late"))
    assert store.search() == ["a"]


@pytest.mark.parametrize("callback", ["read", "store", "load"])
def test_a_blocked_callback_holds_up_neither_heartbeats_nor_another_channel(store, callback):
    blocked, resume = threading.Event(), threading.Event()

    def block(channel):
        if channel == 0:
            blocked.set()
            resume.wait(SOON)

    store.before[callback] = block
    slow, other = store.insert(0, "a"), store.insert(1, "b")
    store.seal()
    assert blocked.wait(SOON)

    wait_until("the other segment is loaded", lambda: store.loaded() == {other})
    store.wait_for_heartbeats(store.writer)
    store.wait_for_heartbeats(store.node)
    if callback != "read":
        assert store.search() == ["a", "b"]

    resume.set()
    wait_until("both are loaded", lambda: store.loaded() == {slow, other})
    assert store.search() == ["a", "b"]


def fail():
    raise OSError("the disk has failed")


def cancel():
    raise asyncio.CancelledError


BAD_BATCH = quorate.Batch(segment=1, timestamp="now", rows=1, data="x")


@pytest.mark.parametrize(
    ("callback", "result", "logged"),
    [
        ("read", fail, "the disk has failed"),
        ("store", fail, "the disk has failed"),
        ("load", fail, "the disk has failed"),
        ("read", cancel, "CancelledError"),
        ("load", sys.exit, "SystemExit"),
        ("read", lambda: ([], 7), "the position 7"),
        ("read", lambda: ([BAD_BATCH], b"9"), "timestamp is 'now'"),
        ("store", lambda: "x" * 257, "1 to 256 bytes"),
        ("load", lambda: ([], 1.5), "the size 1.5"),
    ],
)
def test_a_failed_callback_is_logged_and_called_again(store, caplog, callback, result, logged):
    store.before[callback] = lambda channel: result() if channel == 0 else None
    failing, other = store.insert(0, "a"), store.insert(1, "b")
    store.seal()
    wait_until("the failure", lambda: logged in caplog.text and store.loaded() == {other})

    del store.before[callback]
    wait_until("both are loaded", lambda: store.loaded() == {failing, other})
    assert store.search() == ["a", "b"]


def test_a_file_is_no_garbage_while_it_is_being_loaded(store):
    blocked, resume = threading.Event(), threading.Event()
    store.before["load"] = lambda _: blocked.set() or not resume.wait(SOON)
    segment = store.insert(0, "a")
    store.seal()
    assert blocked.wait(SOON)

    store.client.call("v1/collections/drop", name="rows")
    store.wait_for_heartbeats(store.node)
    assert store.client.call("v2/segments/list-garbage")["garbage"] == []

    resume.set()
    wait_until("the file is garbage", lambda: store.client.call("v2/segments/list-garbage")["garbage"])
    with pytest.raises(quorate.NotServed, match=str(segment)):
        store.node.segments([segment])


@pytest.mark.parametrize("role", ["writer", "node"])
def test_a_removed_member_joins_again_and_serves_every_row_once(store, role):
    flushed = store.insert(0, "a")
    store.seal()
    wait_until("the segment is loaded", lambda: store.loaded() == {flushed})
    store.insert(0, "b")
    assert store.search() == ["a", "b"]

    member = getattr(store, role)
    removed = member.id
    store.client.call("v1/participants/remove", id=removed)
    wait_until("it has joined again", lambda: member.id != removed)
    store.insert(0, "c")
    wait_until("the segment is loaded again", lambda: store.loaded() == {flushed})
    assert store.search() == ["a", "b", "c"]


@pytest.mark.parametrize("route", [HEARTBEAT, "v2/channels/report", "v2/query-nodes/report"])
def test_lost_answers_lose_no_row(store, route):
    calls = collections.Counter()
    store.loses = lambda asked: calls.update([asked]) or (asked == route and calls[asked] % 3 == 1)

    segments = {store.insert(0, "a"), store.insert(1, "b")}
    store.seal()
    wait_until("both are loaded", lambda: store.loaded() == segments)
    assert store.search() == ["a", "b"]
    assert calls[route] > 0


def test_a_member_that_has_left_serves_nothing_and_ends_its_threads(store):
    segment = store.insert(0, "a")
    store.seal()
    wait_until("the segment is loaded", lambda: store.loaded() == {segment})

    for member in store.node, store.writer:
        member.leave()
        member.wait()

    assert [it["name"] for it in store.client.call("v1/participants/list")["participants"]] == ["proxy"]
    with pytest.raises(quorate.NotServed):
        store.node.segments([segment])
    wait_until("no callback thread is left", lambda: not any("callbacks" in it.name for it in threading.enumerate()))


def test_a_signal_ends_a_wait_even_if_another_thread_receives_it(store):
    def is_waiting():
        return sys._current_frames()[threading.main_thread().ident].f_back.f_code.co_name in ("join", "wait")

    def interrupt():
        wait_until("the main thread waits", is_waiting)
        signal.pthread_kill(threading.get_ident(), signal.SIGUSR1)
        # Without this, a wait that misses the signal would never end.
        if not interrupted.wait(SOON):
            missed.set()
            store.node.leave()

    interrupted, missed = threading.Event(), threading.Event()
    earlier = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    store.cluster.callback(signal.signal, signal.SIGUSR1, earlier)

    with pytest.raises(KeyboardInterrupt):
        _thread.start_new_thread(interrupt, ())
        store.node.wait()
    interrupted.set()
    assert not missed.is_set()


def test_a_stale_read_takes_old_routes_unless_their_rows_have_left_the_writer(store):
    def stale_read(routes):
        channel = routes["channels"][0]
        read = {"segments": channel["segments"], "version": routes["version"], "newest": routes["newest"]}
        return store.writer.rows(channel["status"]["ownership"], timestamp=None, **read)

    def is_refused():
        try:
            assert stale_read(growing) == ["a"]
        except quorate.NotServed:
            return True

    # The writer hears of the hand-over only after a report, and it cannot report while it is reading.
    resume = threading.Event()
    store.before["load"] = lambda _: store.before.update(read=lambda _: not resume.wait(SOON))
    segment = store.insert(0, "a")
    assert store.search() == ["a"]
    growing = store.routes()
    store.seal()
    wait_until("the segment is loaded", lambda: store.loaded() == {segment})
    loaded = store.routes()
    store.client.call("v1/key-value-store/put", key=b"a later version", value=b"")

    resume.set()
    wait_until("the writer has forgotten the rows", is_refused)
    assert stale_read(loaded) == []
