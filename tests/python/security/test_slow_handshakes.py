"""Clients of masters that accept a connection at once but answer late, as they do when a whole fleet reconnects."""

import contextlib
import itertools
import socket
import socketserver
import threading

import pytest
from cluster import Cluster
from fixture import Secured
from members import run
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
            threading.Thread(target=forward, args=(master, self.request), daemon=True).start()
            forward(self.request, master)


def forward(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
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


def put(ports, flags):
    endpoints = ",".join(f"127.0.0.1:{port.server_address[1]}" for port in ports)
    run(PROGRAM, "--endpoints", endpoints, *flags, "kv", "put", "key", "value")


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
