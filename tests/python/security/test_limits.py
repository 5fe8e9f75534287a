"""Greedy clients. A time is only ever held against a lower bound, which a slow machine cannot break."""

import contextlib
import json
import pathlib
import re
import ssl
import struct
import time

import h2.connection
import h2.events
import h2.exceptions
import pytest
from fixture import Secured, refused
from members import b64, wait_until
from programs import PROGRAM

MIB = 1 << 20
# Of the master's data segment. Each flood would need more if the master kept what it is given or asked for.
CAP = 512 * MIB


def get(key: str) -> tuple[str, object]:
    return "/v3/kv/range", {"key": b64(key)}


def test_a_greedy_user_or_address_is_slowed_down_and_no_other() -> None:
    with Secured() as cluster:
        cluster.start()
        cluster.enable("ann", "bob")
        ann, bob, root = cluster.https("ann"), cluster.https("bob", "127.0.0.2"), cluster.https("root")
        root("/v3/kv/put", {"key": b64("ann"), "value": b64("x" * 7_500)})
        for whose, limit in (("users", "--requests 10"), ("addresses", "--requests 10"), ("user=ann", "--bytes 100KiB")):
            cluster(f"limit set {whose} {limit}")
            begun = time.monotonic()
            assert all(ann(*get("ann")) for _ in range(22)) and time.monotonic() - begun > 1, limit
            delays = cluster.first.metric("quorate_limit_delays")
            assert bob(*get("bob")) and all(root(*get("ann")) for _ in range(22))
            assert cluster.first.metric("quorate_limit_delays") == delays
            cluster(f"limit clear {whose}")


def test_a_long_queue_is_refused_and_a_keep_alive_passes_it() -> None:
    with Secured() as cluster:
        cluster.start()
        cluster.enable("ann")
        ann = cluster.https("ann")
        asked = [{"get": {"key": b64("ann")}}] * 50 + [{"keep_session": {"session": ann("/v1/sessions/open", {})["session"]}}]
        cluster("limit set users --requests 5")
        lines = ann.open("/v1/requests/exchange", {"requests": [{"number": number, "request": it} for number, it in enumerate(asked)]})
        replies = [it["reply"] for line in lines for it in json.loads(line)["result"]["replies"]]
        assert len(replies) == 51 and "get" in replies[-1] and any("keep_session" in it for it in replies)
        assert 20 <= sum("get" in it for it in replies) < 50 and "over its limit of requests" in str(replies)


def test_one_watch_session_executor_or_connection_too_many_is_refused() -> None:
    with Secured() as cluster:
        cluster.start()
        cluster.enable("ann", "executor")
        cluster("limit set user=ann --watches 1 --sessions 1")
        cluster("limit set users --executors 1")
        watch = cluster.https("ann").open("/v3/watch", {"create_request": {"key": b64("ann")}})
        assert b"canceled" not in watch.readline()
        refused("limit", *cluster.words("kv watch ann", "ann"))
        assert [cluster.https("ann").tries("/v1/sessions/open", {})[0] for _ in range(2)] == [200, 429]
        cluster.agent()
        second = {"name": "second", "address": "127.0.0.1:1", "slots": 1, "incarnation": 1}
        assert "has 1 executors: that is its limit" in cluster.https("executor").tries("/v1/fleet/register", second)[1]
        cluster("limit set addresses --connections 1")
        assert cluster.https("ann", "127.0.0.2")(*get("ann")) and cluster.https("ann", "127.0.0.3")(*get("ann"))
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            cluster.https("ann", "127.0.0.2")
            raise AssertionError("a second connection of an address is taken")


class Greedy:
    """A connection of HTTP/2 that never makes room for answers."""

    def __init__(self, cluster: Secured) -> None:
        self.socket, self.http = cluster.socket("ann", "h2"), h2.connection.H2Connection()
        self.http.initiate_connection()

    def call(self, method: str) -> int:
        stream = self.http.get_next_available_stream_id()
        headers = {":method": "POST", ":scheme": "https", ":authority": "localhost", ":path": f"/{method}", "content-type": "application/grpc"}
        self.http.send_headers(stream, list(headers.items()))
        return stream

    def ask(self, method: str, message: bytes, times: int) -> None:
        for _ in range(times):
            self.http.send_data(self.call(method), struct.pack(">xI", len(message)) + message, end_stream=True)
        self.settle()

    def settle(self) -> None:
        """Until the master has read all that was sent."""
        self.http.ping(b"settled?")
        while True:
            self.socket.sendall(self.http.data_to_send())
            data = self.socket.recv(MIB)
            assert data, "the connection is closed"
            if any(isinstance(it, h2.events.PingAckReceived) for it in self.http.receive_data(data)):
                return

    def leave_unfinished(self, method: str, frames: int) -> None:
        stream = self.call(method)
        with contextlib.suppress(h2.exceptions.StreamClosedError):
            for data in [struct.pack(">xI1000x", MIB), *[bytes(16_384)] * frames]:
                while self.http.local_flow_control_window(stream) < len(data) and not self.http.streams[stream].closed:
                    self.settle()
                if self.http.streams[stream].closed:
                    return
                self.http.send_data(stream, data)


@pytest.mark.stage("extended")
def test_slow_readers_unfinished_requests_and_floods_fit_under_a_cap() -> None:
    with Secured() as cluster:
        cluster.start(program=("prlimit", f"--data={CAP}", PROGRAM))
        cluster.enable("ann", "bob")
        cluster("limit set users --memory 32MiB")
        cluster.https("ann")("/v3/kv/put", {"key": b64("ann"), "value": b64("x" * MIB)})
        # A master closes a connection that sends nothing in its first 3 s, so this one is used at once.
        master, bob = cluster.first, cluster.https("bob")
        bob("/v3/kv/put", {"key": b64("bob"), "value": b64("x" * MIB)})

        def survived(greedy: Greedy, least: int = 7 * MIB) -> None:
            wait_until(f"her share of {method}", lambda: master.metric("quorate_client_memory_bytes") >= least)
            assert bob(*get("bob"))["count"] == "1"
            greedy.socket.close()
            wait_until("that all is given back", lambda: master.metric("quorate_client_memory_bytes") < 32 * 1024)

        # In protobuf: the key; a watch of it from revision 1 on; a batch of gets.
        key = b"\n\x03ann"
        watch, batch = b"\n\x07" + key + b"\x18\x01", b"".join(b"\n\x0b\x08" + bytes([n]) + b"\x12\x07\x2a\x05" + key for n in range(4))
        for method, message in (
            ("etcdserverpb.KV/Range", key),
            ("quorate.v1.KeyValueStore/Get", key),
            ("etcdserverpb.Watch/Watch", watch),
            ("quorate.v1.Requests/Exchange", batch),
        ):
            (greedy := Greedy(cluster)).ask(method, message, 1_000)
            survived(greedy)
        for method in ("etcdserverpb.KV/Put", "quorate.v1.KeyValueStore/Put"):
            for frames, least in ((63, 10 * MIB), (0, 0)):
                greedy = Greedy(cluster)
                for _ in range(600):
                    greedy.leave_unfinished(method, frames)
                greedy.settle()
                survived(greedy, least)
        # Tiny DATA, PRIORITY, SETTINGS, PING and WINDOW_UPDATE (RFC 9113), whose answers nobody reads. The master may hang up.
        for kind, stream, payload in ((0, 1, b""), (0, 1, b"\0"), (2, 1, bytes(5)), (4, 0, b""), (6, 0, bytes(8)), (8, 0, b"\0\0\0\1")):
            (greedy := Greedy(cluster)).call("etcdserverpb.KV/Put")
            greedy.settle()
            greedy.socket.settimeout(1)
            with contextlib.suppress(OSError):
                greedy.socket.sendall((struct.pack(">xHBxI", len(payload), kind, stream) + payload) * 300_000)
            survived(greedy, 0)
        print("at most", *re.findall(r"VmHWM:\s*(.*)", pathlib.Path(f"/proc/{master.running.process.pid}/status").read_text()))
