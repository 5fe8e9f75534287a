"""Clients of masters that answer late, as they do when a whole fleet reconnects."""

import contextlib
import itertools
import socket
import socketserver
import threading
import time

import pytest
from cluster import Cluster
from fixture import Secured
from members import run, wait_until
from programs import PROGRAM

# Longer than a request waits for a connection, with or without TLS.
LATE = 2.5
NEVER = 3600


class SlowPort(socketserver.ThreadingTCPServer):
    """Forwards each connection to a master, after the next of the delays."""

    daemon_threads = True

    def __init__(self, target, delays):
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.target = target
        self.delays = delays
        self.connections = 0
        self.closed = threading.Event()
        # While a test holds this lock, no response is forwarded.
        self.responses = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.closed.set()
        self.shutdown()
        self.server_close()


class Forwarder(socketserver.BaseRequestHandler):
    def handle(self):
        self.server.connections += 1
        if self.server.closed.wait(next(self.server.delays)):
            return

        with socket.create_connection(("127.0.0.1", self.server.target)) as master:
            threading.Thread(target=forward, args=(master, self.request, self.server.responses), daemon=True).start()
            forward(self.request, master, contextlib.nullcontext())


def forward(source, target, gate):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            with gate:
                target.sendall(data)
        target.shutdown(socket.SHUT_WR)


@pytest.fixture(params=["plain", "tls"])
def master(request):
    """The port of a master, and the flags that a client needs for it."""
    if request.param == "tls":
        with Secured() as cluster:
            cluster.start()
            yield cluster.first.port, ["--cacert", "ca.pem", "--cert", "root.pem", "--key", "root-key.pem"]
    else:
        with Cluster(1) as cluster:
            cluster.start_masters()
            yield cluster.masters[0].port, []


def addresses(ports):
    return ",".join(f"127.0.0.1:{port.server_address[1]}" for port in ports)


def put(ports, flags):
    run(PROGRAM, "--endpoints", addresses(ports), *flags, "kv", "put", "key", "value")


@pytest.mark.parametrize("endpoints", [2, 3, 5])
def test_a_client_is_served_although_every_handshake_is_slow(master, endpoints):
    target, flags = master
    with contextlib.ExitStack() as stack:
        ports = [stack.enter_context(SlowPort(target, itertools.repeat(LATE))) for _ in range(endpoints)]
        put(ports, flags)

        assert max(port.connections for port in ports) == 1


def test_a_client_of_a_load_balancer_replaces_a_connection_that_hangs(master):
    target, flags = master
    with SlowPort(target, itertools.chain([NEVER] * 3, itertools.repeat(0))) as port:
        put([port], flags)

        assert port.connections == 4


@pytest.fixture
def executor():
    """A master's process, and two ports for it that are an executor's endpoints. The port in use comes first."""
    with Cluster(1) as cluster:
        master = cluster.masters[0]
        ports = [cluster.enter_context(SlowPort(master.port, itertools.repeat(0))) for _ in range(2)]

        # The executor would fall back on the master's own address if it learned that from the member list.
        members = f"1=127.0.0.1:{master.peer_port}/{addresses(ports[:1])}"
        running = cluster.spawn(
            *(PROGRAM, "server", "--node", 1, "--members", members, "--listen-client", master.client),
            *("--data-dir", cluster.place / "master"),
        )
        run(PROGRAM, "--endpoints", master.client, "kv", "put", "key", "value")

        agent = cluster.spawn(PROGRAM, "agent", "--endpoints", addresses(ports), "--data-dir", cluster.place / "agent")
        agent.says("registered")
        yield running, sorted(ports, key=lambda port: -port.connections)


def test_an_executor_keeps_its_connections_while_all_masters_are_late(executor):
    _, ports = executor
    with ports[0].responses, ports[1].responses:
        wait_until("a move to the other master", lambda: ports[1].connections)
        # After 1 s, the executor returns to the first master.
        time.sleep(1.5)

    assert [port.connections for port in ports] == [1, 1]


def test_an_executor_keeps_its_lease_when_its_master_hangs(executor):
    master, ports = executor
    with ports[0].responses:
        # Longer than a lease and its grace period.
        time.sleep(8)

    assert ports[1].connections
    assert master.output().count("an executor registered") == 1
    assert "a lease ran out" not in master.output()
