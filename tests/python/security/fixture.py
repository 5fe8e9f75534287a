"""Masters with TLS, and clients of theirs that share no code with Quorate."""

from __future__ import annotations

import contextlib
import http.client
import json
import pathlib
import shlex
import shutil
import socket
import ssl
from typing import Any

import grpc
from cluster import Cluster, Master
from members import SOON, b64, run, wait_until
from programs import PROGRAM

PASSWORD = "correct-horse"


def basic(user: str, password: str = PASSWORD) -> str:
    return f"Basic {b64(f'{user}:{password}')}"


class Scraped(Master):
    def metrics(self) -> str:
        # From an address of its own: a limit of addresses that a test has used up would delay this request too, and count it.
        scraper = http.client.HTTPConnection("127.0.0.1", self.probes.port, timeout=SOON, source_address=("127.0.0.9", 0))
        with contextlib.closing(scraper) as connection:
            connection.request("GET", "/metrics")
            return connection.getresponse().read().decode()

    def metric(self, name: str) -> float:
        return sum(float(line.split()[-1]) for line in self.metrics().splitlines() if line.startswith(name))


class Secured(Cluster):
    """It works in a directory of its own, in which NAME.pem is the certificate of NAME. Requests go to the first master."""

    def __init__(self, size: int = 1) -> None:
        super().__init__(size)
        self.work_inside()
        self.first = self.masters[0]
        run(PROGRAM, "certs", "create", ".")
        for master in self.masters:
            self.issue(f"master{master.node}", "--for", "master")

    def new_master(self, node: int) -> Master:
        return Scraped(node)

    def issue(self, name: str, *flags: str) -> None:
        run(PROGRAM, "certs", "issue", ".", name, *flags)

    def server(self, master: Master, name: str = "") -> list[object]:
        name = name or f"master{master.node}"
        return [
            *super().server(master),
            *("--listen-probes", f"127.0.0.1:{master.probes.port}"),
            *f"--tls-ca ca.pem --tls-cert {name}.pem --tls-key {name}-key.pem --timing-election-min 1s --timing-election-max 1500ms".split(),
            *("--timing-disk-stall", "1400ms"),
        ]

    def start(self, *flags: str, program: tuple[object, ...] = (PROGRAM,)) -> None:
        for master in self.masters:
            master.running = self.spawn(*program, *self.server(master), *flags)
        for master in self.masters:
            master.running.says("starts")
            wait_until("feature level 6", lambda: master.metric("quorate_feature_level") >= 6)

    def agent(self, *flags: str) -> None:
        files = "--tls-ca ca.pem --tls-cert executor.pem --tls-key executor-key.pem"
        self.spawn(PROGRAM, *f"agent --endpoints 127.0.0.1:{self.first.port} --data-dir agent {files}".split(), *flags).says("registered")

    def enable(self, *users: str) -> None:
        """Each has a password, a certificate, and a role of its name, with the keys that begin with that."""
        self("user add root --role root")
        for name in users:
            self.issue(name, "--renew", "--for", "executor" if name == "executor" else "user")
            self(f"role add {name}")
            self(f"role grant {name} readwrite " + ("agents" if name == "executor" else f"keys {name}"))
            self(f"user add {name} --role {name}")
        self("auth enable")

    def words(self, line: str, name: str = "root") -> list[object]:
        shown = f"--cert {name}.pem --key {name}-key.pem" if name else ""
        return [PROGRAM, *shlex.split(f"--endpoints 127.0.0.1:{self.first.port} --cacert ca.pem {shown} {line}")]

    def __call__(self, line: str, name: str = "root") -> str:
        return run(*self.words(line, name), stdin=PASSWORD).stdout

    def context(self, name: str) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile="ca.pem")
        if name:
            context.load_cert_chain(f"{name}.pem", f"{name}-key.pem")
        return context

    def socket(self, name: str, protocol: str = "http/1.1", source: str = "127.0.0.1") -> ssl.SSLSocket:
        context = self.context(name)
        context.set_alpn_protocols([protocol])
        plain = socket.create_connection(("127.0.0.1", self.first.port), SOON, (source, 0))
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self.enter_context(context.wrap_socket(plain, server_hostname="localhost"))

    def https(self, name: str = "", source: str = "127.0.0.1") -> Https:
        return Https(self.socket(name, source=source))

    def channel(self, name: str, port: int = 0, host: str = "localhost") -> grpc.Channel:
        files = [pathlib.Path(it).read_bytes() for it in ["ca.pem", *([f"{name}-key.pem", f"{name}.pem"] if name else [])]]
        options = [("grpc.ssl_target_name_override", host), ("grpc.enable_http_proxy", 0)]
        return self.enter_context(grpc.secure_channel(f"127.0.0.1:{port or self.first.port}", grpc.ssl_channel_credentials(*files), options))


class Https:
    """One connection, which is never opened again."""

    def __init__(self, opened: socket.socket) -> None:
        self.connection = http.client.HTTPConnection("localhost")
        self.connection.sock, self.connection.auto_open = opened, 0

    def open(self, path: str, body: object = None, **headers: str) -> http.client.HTTPResponse:
        self.connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body), headers)
        return self.connection.getresponse()

    def tries(self, path: str, body: object = None, **headers: str) -> tuple[int, str]:
        """The status is 0 if the connection has ended."""
        try:
            response = self.open(path, body, **headers)
            return response.status, response.read().decode()
        except (ConnectionError, ssl.SSLError) as error:
            return 0, str(error)

    def __call__(self, path: str, body: object, **headers: str) -> Any:
        status, text = self.tries(path, body, **headers)
        assert status == 200, f"{path}: {status} {text}"
        return json.loads(text)


def first_answer(channel: grpc.Channel, path: str, request: bytes = b"") -> bytes | str:
    """On the wire, every kind of call is a stream. A failure is its code and message."""
    method: Any = channel.stream_stream(path)
    call = method(iter([request]), timeout=SOON)
    try:
        return bytes(next(call, b""))
    except grpc.RpcError:
        return f"{call.code().name}: {call.details()}"
    finally:
        call.cancel()


def refused(words: str, *command: object) -> None:
    done = run(*command, check=False)
    assert done.returncode and words in done.stderr, f"{command} does not fail with {words!r}: {done.stdout}{done.stderr}"


def copy(source: str, target: str) -> None:
    for end in (".pem", "-key.pem"):
        shutil.copy(source + end, target + end)
