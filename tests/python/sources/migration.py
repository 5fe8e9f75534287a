"""Masters and workers in a temporary directory, which is the current one and the one that they share."""

from __future__ import annotations

import contextlib
import itertools
import json
import pathlib
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

from fleet import Fleet
from members import Running, run, wait_until

NUMBERS = itertools.count(1)
# The lease of a worker whose loss a test waits for.
SHORT = "4s"


class Migration(Fleet):
    def worker(self, name: str, *flags: str, lease: str = "30s") -> Running:
        worker = self.start(*self.words, "worker", "run", "--name", name, "--shared-dir", ".", "--data-dir", name, "--lease", lease, *flags)
        worker.says("registered")
        return worker

    def source(self, name: str, flags: str = "", code: int = 0, **keys: object) -> str:
        pathlib.Path(f"{name}.log").touch()
        return self(f"source create - {flags}", json.dumps({"source-id": name, "kind": "file", "from": {"path": f"{name}.log"}, **keys}), code)

    def task(self, name: str, *sources: object, code: int = 0, flags: str = "", **keys: object) -> str:
        return self(f"task start - {flags}", json.dumps({"name": name, "sources": sources, "target": name, **keys}), code)

    def row(self, line: str, **wanted: object) -> dict[str, Any]:
        """Waits for a row of a list that has these values, or these texts in them."""
        rows: list[dict[str, Any]] = []

        def fits(row: dict[str, Any]) -> bool:
            return all(row[key] == value or (isinstance(value, str) and value and value in str(row[key])) for key, value in wanted.items())

        def look() -> dict[str, Any] | None:
            (rows[:],) = self.json(line).values()
            return next(filter(fits, rows), None)

        try:
            return wait_until(line, look)
        except AssertionError as error:
            raise AssertionError(f"{wanted} is not in {rows}") from error

    def http(self, method: str, path: str, body: object = None, code: int = 200) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"http://{self.address}{path}", data, {"content-type": "application/json"}, method=method)
        try:
            response = urllib.request.urlopen(request, timeout=60)
        except urllib.error.HTTPError as error:
            response = error
        text = response.read()
        assert response.status == code, f"{method} {path}: {response.status} {text!r}"
        return json.loads(text) if text else None


@contextlib.contextmanager
def started(masters: int = 1) -> Iterator[Migration]:
    with Migration(masters) as cluster:
        cluster.start_masters()
        wait_until("the newest feature level", lambda: run(*cluster.words, "source", "rebalance", check=False).returncode == 0)
        yield cluster


def grow(source: str, lines: int = 100) -> None:
    with open(f"{source}.log", "a") as file:
        file.writelines(f"line {next(NUMBERS)}\n" for _ in range(lines))


def read(path: str) -> bytes:
    return pathlib.Path(path).read_bytes() if pathlib.Path(path).exists() else b""


def copied(task: str, source: str) -> None:
    wait_until(f"{task} has all of {source}", lambda: read(f"{task}/{source}") == read(f"{source}.log"))
