"""The two stores that members campaign on, and a cable to them that can be cut."""

from __future__ import annotations

import base64
import contextlib
import pathlib
import socket
import threading
from collections.abc import Iterator
from typing import Any

from cluster import Cluster, EtcdCluster
from members import PATIENT, PORTS, SOON, b64, run
from programs import PROGRAM, TOOLS

ETCD, ETCDCTL = TOOLS / "etcd/usr/bin/etcd", TOOLS / "etcd/usr/bin/etcdctl"
KEY = "scheduler/members/leader"


class Store(Cluster):
    """A cluster with etcd's API, and the processes that end with it. They work in a directory of their own."""

    def __init__(self, program: pathlib.Path = ETCD, size: int = 1, flags: tuple[object, ...] = ()) -> None:
        super().__init__(0)
        self.work_inside()
        self.cluster = self.enter_context(EtcdCluster(program, size, *PATIENT, *flags))
        self.first = self.cluster.members[0]
        self.address = f"127.0.0.1:{self.first.port}"

    start = Cluster.spawn

    def etcdctl(self, *words: object) -> str:
        return run(ETCDCTL, "--endpoints", self.cluster.urls(), f"--command-timeout={SOON}s", *words).stdout

    def get(self, key: str) -> Any:
        found = self.first.call("kv/range", key=b64(key)).get("kvs")
        return found and {**found[0], "value": base64.b64decode(found[0]["value"]).decode(errors="replace")}


def both() -> Iterator[pathlib.Path]:
    yield from (ETCD, PROGRAM)


class Cable(contextlib.ExitStack):
    """While it is cut it holds back what is sent, as a network does; that arrives afterwards."""

    def __init__(self, port: int) -> None:
        super().__init__()
        self.address, self.whole = f"127.0.0.1:{(own := next(PORTS))}", threading.Event()
        self.whole.set()
        listener = self.enter_context(socket.create_server(("127.0.0.1", own)))
        self.callback(listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=self.accept, args=(listener, port), daemon=True).start()

    def accept(self, listener: socket.socket, port: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                ends = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
                for pair in (ends, ends[::-1]):
                    pair[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=self.carry, args=pair, daemon=True).start()

    def carry(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                self.whole.wait()
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


def refused(code: int, words: str, *command: object) -> str:
    done = run(*command, check=False)
    assert done.returncode == code and words in done.stderr, f"{command} ends with {done.returncode}: {done.stdout}{done.stderr}"
    return done.stderr
