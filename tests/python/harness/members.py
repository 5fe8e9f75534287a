"""Processes, their ports, and waiting for them."""

from __future__ import annotations

import base64
import http.client
import itertools
import json
import pathlib
import subprocess
import tempfile
import time
from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar

T = TypeVar("T")
SOON = 60
READY = "ready to serve client requests"
# Below the ports that the system gives to connections.
PORTS = itertools.count(23790)
# etcd's own default. Its clients do not repeat a change, so an election that a busy machine causes would fail a test.
PATIENT = ("--election-timeout", "1000")


class Row(NamedTuple):
    """Of the table in docs/reference/etcd-compatibility.md."""

    client: str
    version: str
    calls: str
    passed: int
    refused: str


def wait_until(what: str, look: Callable[[], T | None], seconds: float = SOON, pause: float | None = None) -> T:
    """Without a `pause`, it looks less often as time passes: most looks start a process, and would fill a processor."""
    begun = time.monotonic()
    while not (found := look()):
        waited = time.monotonic() - begun
        assert waited < seconds, f"{what}: not within {seconds} s"
        time.sleep(min(0.01 + waited / 10, 0.15) if pause is None else pause)
    return found


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def run(*words: object, stdin: str = "", check: bool = True, seconds: float = SOON) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(list(map(str, words)), input=stdin, capture_output=True, text=True, errors="replace", timeout=seconds, check=False)
    assert not check or done.returncode == 0, f"{words} ended with {done.returncode}: {done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done


class Running:
    """A program in the background, whose output is kept."""

    def __init__(self, *words: object) -> None:
        self.log = tempfile.NamedTemporaryFile()
        self.process = subprocess.Popen(list(map(str, words)), stdin=subprocess.DEVNULL, stdout=self.log, stderr=self.log)

    def output(self) -> str:
        return pathlib.Path(self.log.name).read_text(errors="replace")

    def says(self, text: str, seconds: float = SOON) -> str:
        end = time.monotonic() + seconds
        while True:
            ended, output = self.process.poll() is not None, self.output()
            if text in output:
                return output
            assert not ended and time.monotonic() < end, f"{self.process.args!r} has not said {text!r}:\n{output[-3000:]}"
            time.sleep(0.01)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def __enter__(self) -> Running:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()


class Member:
    running: Running

    def __init__(self, name: str) -> None:
        self.name, self.port, self.peer = name, next(PORTS), f"http://127.0.0.1:{next(PORTS)}"
        self.url = f"http://127.0.0.1:{self.port}"

    def request(self, path: str, body: str | None = None, seconds: float = SOON, **headers: str) -> tuple[int, str]:
        """The status is 0 if there is no answer."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=seconds)
        try:
            connection.request("GET" if body is None else "POST", path, body, headers)
            response = connection.getresponse()
            return response.status, response.read().decode()
        except OSError as error:
            return 0, json.dumps({"message": str(error)})
        finally:
            connection.close()

    def call(self, route: str, **body: object) -> Any:
        status, text = self.request(f"/v3/{route}", json.dumps(body))
        assert status == 200, f"{route}: {status} {text}"
        return json.loads(text)

    def metric(self, name: str) -> float:
        lines = (line.split(" ") for line in self.request("/metrics")[1].splitlines())
        return next(float(words[1]) for words in lines if words[0] == name)
