"""A cluster with TLS and users, set up with the command line."""

from __future__ import annotations

import contextlib
import http.client
import json
import pathlib
import ssl
from collections.abc import Iterator
from typing import Any

from cluster import Cluster, Master
from members import SOON, run, wait_until

# A busy machine is to cause no election, and to lose no executor.
PATIENT = ("--timing-election-min", "2s", "--timing-election-max", "3s", "--timing-disk-stall", "2900ms", "--executor-ttl", "60s")


class Secured(Cluster):
    """Its requests are those of the user root."""

    def __init__(self, program: pathlib.Path, size: int) -> None:
        super().__init__(size, *PATIENT, program=program)
        self.certs = self.place / "certs"
        run(program, "certs", "create", self.certs)
        self.context = ssl.create_default_context(cafile=self.certs / "ca.pem")
        self.context.load_cert_chain(*self.pair("root"))

    def pair(self, name: str) -> tuple[str, str]:
        return f"{self.certs}/{name}.pem", f"{self.certs}/{name}-key.pem"

    def tls(self, name: str) -> list[object]:
        cert, key = self.pair(name)
        return ["--tls-ca", self.certs / "ca.pem", "--tls-cert", cert, "--tls-key", key]

    def start(self, master: Master) -> None:
        self.start_master(master, "--listen-probes", f"127.0.0.1:{master.probes.port}", *self.tls("master"))

    def start_agent(self) -> None:
        self.quorate("role", "add", "executor")
        self.quorate("role", "grant", "executor", "readwrite", "agents")
        self.quorate("user", "add", "executor", "--role", "executor", "--no-password")
        self.spawn(self.program, "agent", "--endpoints", self.endpoints, "--slots", 4, "--data-dir", self.place / "agent", *self.tls("executor"))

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
    with Secured(program, size) as cluster:
        for master in cluster.masters:
            cluster.start(master)
        wait_until("ready masters", lambda: all(it.probes.request("/readyz")[0] == 200 for it in cluster.masters))
        wait_until("a feature level with users", lambda: all(it.probes.metric("quorate_feature_level") >= 6 for it in cluster.masters))
        cluster.quorate("user", "add", "root", "--role", "root", "--no-password")
        cluster.quorate("auth", "enable")
        yield cluster
