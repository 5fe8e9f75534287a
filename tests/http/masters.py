"""A cluster with TLS and users, set up with the command line."""

from __future__ import annotations

import contextlib
import http.client
import json
import pathlib
import ssl
import tempfile
from collections.abc import Iterator
from typing import Any

from members import PORTS, SOON, Member, Running, run, wait_until

DOCS = pathlib.Path(__file__).parents[2] / "docs"
# A busy machine is to cause no election, and to lose no executor.
PATIENT = ("--timing-election-min", "2s", "--timing-election-max", "3s", "--timing-disk-stall", "2900ms", "--executor-ttl", "60s")


class Master:
    running: Running

    def __init__(self, node: int) -> None:
        self.node, self.probes = node, Member(str(node))
        self.peer, self.client = (f"127.0.0.1:{next(PORTS)}" for _ in range(2))


class Secured:
    """All that it starts ends with `stack`. Its requests are those of the user root."""

    def __init__(self, program: pathlib.Path, size: int, stack: contextlib.ExitStack) -> None:
        self.program, self.stack = program, stack
        self.place = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.certs = self.place / "certs"
        self.masters = [Master(node) for node in range(1, size + 1)]
        self.endpoints = ",".join(master.client for master in self.masters)
        run(program, "certs", "create", self.certs)
        self.context = ssl.create_default_context(cafile=self.certs / "ca.pem")
        self.context.load_cert_chain(*self.pair("root"))

    def pair(self, name: str) -> tuple[str, str]:
        return f"{self.certs}/{name}.pem", f"{self.certs}/{name}-key.pem"

    def spawn(self, name: str, *words: object) -> Running:
        cert, key = self.pair(name)
        return self.stack.enter_context(Running(self.program, *words, "--tls-ca", self.certs / "ca.pem", "--tls-cert", cert, "--tls-key", key))

    def start(self, master: Master) -> None:
        members = ",".join(f"{it.node}={it.peer}/{it.client}" for it in self.masters)
        master.running = self.spawn(
            *("master", "server", "--node", master.node, "--members", members, "--data-dir", self.place / str(master.node)),
            *("--listen-probes", f"127.0.0.1:{master.probes.port}", *PATIENT),
        )

    def start_agent(self) -> None:
        self.quorate("role", "add", "executor")
        self.quorate("role", "grant", "executor", "readwrite", "agents")
        self.quorate("user", "add", "executor", "--role", "executor", "--no-password")
        self.spawn("executor", "agent", "--endpoints", self.endpoints, "--slots", 4, "--data-dir", self.place / "agent")

    def quorate(self, *words: object, stdin: str = "") -> str:
        cert, key = self.pair("root")
        login = ("--cacert", self.certs / "ca.pem", "--cert", cert, "--key", key)
        return run(self.program, "--endpoints", self.endpoints, "--timeout", f"{SOON}s", *login, *words, stdin=stdin).stdout

    def request(self, path: str, body: object = None, **headers: str) -> tuple[int, str]:
        """At the first master."""
        with contextlib.closing(http.client.HTTPSConnection(self.masters[0].client, timeout=SOON, context=self.context)) as connection:
            connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def call(self, path: str, **body: object) -> Any:
        status, text = self.request(path, body)
        assert status == 200, f"{path}: {status} {text}"
        return json.loads(text)


@contextlib.contextmanager
def secured(program: pathlib.Path, size: int) -> Iterator[Secured]:
    with contextlib.ExitStack() as stack:
        cluster = Secured(program, size, stack)
        for master in cluster.masters:
            cluster.start(master)
        try:
            wait_until("ready masters", lambda: all(it.probes.request("/readyz")[0] == 200 for it in cluster.masters))
            wait_until("a feature level with users", lambda: all(it.probes.metric("quorate_feature_level") >= 6 for it in cluster.masters))
            cluster.quorate("user", "add", "root", "--role", "root", "--no-password")
            cluster.quorate("auth", "enable")
            yield cluster
            assert not any("panicked" in master.running.output() for master in cluster.masters)
        except BaseException as error:
            for master in cluster.masters:
                error.add_note(f"master {master.node}:\n{master.running.output()[-1000:]}")
            raise
