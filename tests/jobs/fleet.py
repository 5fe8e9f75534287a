"""One master and its executors, in a temporary directory that is the current one."""

from __future__ import annotations

import contextlib
import json
import os
import pathlib
import re
import sys
import tempfile
from collections.abc import Iterator
from typing import Any

from members import PORTS, Running, run, wait_until

ROOT = pathlib.Path(__file__).resolve().parents[2]
PROGRAM, TOOLS, EXAMPLES = (pathlib.Path(it).absolute() for it in sys.argv[1:4])


class Fleet:
    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.stack, self.address = stack, f"127.0.0.1:{next(PORTS)}"
        self.words = (PROGRAM, "--endpoints", self.address)

    def start(self, *words: object) -> Running:
        return self.stack.enter_context(Running(*words))

    def agent(self, name: str, *flags: str, environment: tuple[str, ...] = ()) -> Running:
        agent = self.start("env", *environment, *self.words, "agent", "--name", name, "--data-dir", name, "--slots", 8, *flags)
        agent.says("registered")
        return agent

    def __call__(self, line: str, stdin: str = "", code: int = 0) -> str:
        done = run(*self.words, *line.split(), stdin=stdin, check=False)
        assert done.returncode == code, f"{line} ended with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stderr if code else done.stdout

    def json(self, line: str) -> Any:
        return json.loads(self(f"-o json {line}"))

    def apply(self, flags: str = "--watch", code: int = 0, **job: object) -> str:
        return self(f"job apply - {flags}", json.dumps(job), code)

    def until(self, line: str, text: str) -> str:
        return wait_until(f"`{line}` says {text!r}", lambda: said if text in (said := run(*self.words, *line.split(), check=False).stdout) else None)


@contextlib.contextmanager
def elsewhere() -> Iterator[contextlib.ExitStack]:
    with tempfile.TemporaryDirectory() as place, contextlib.chdir(place), contextlib.ExitStack() as stack:
        yield stack


@contextlib.contextmanager
def started() -> Iterator[Fleet]:
    with elsewhere() as stack:
        fleet = Fleet(stack)
        fleet.start(PROGRAM, "server", "--node", 1, "--members", f"1=127.0.0.1:{next(PORTS)}/{fleet.address}", "--data-dir", "master")
        fleet("kv put ready yes")
        yield fleet


def has(text: str, *parts: str) -> None:
    assert all(part in text for part in parts), f"{[part for part in parts if part not in text]} not in:\n{text}"


def tour(page: str) -> str:
    """Runs the `sh` blocks of a page on `quorate dev`, and finds its `text` blocks in what they print."""
    script, shown = ("".join(re.findall(rf"```{kind}\n(.*?)```", page, re.DOTALL)) for kind in ("sh", "text"))
    with elsewhere(), Running(PROGRAM, "dev", "--data-dir", "dev") as dev:
        endpoints = re.findall(r"QUORATE_ENDPOINTS=\S+", dev.says("QUORATE_ENDPOINTS="))[0]
        pathlib.Path("quorate").symlink_to(PROGRAM)
        try:
            printed = run("env", endpoints, f"PATH={os.getcwd()}:{os.environ['PATH']}", "bash", "-ec", script, seconds=180).stdout
        finally:
            dev.process.terminate()
            dev.process.wait()
    has(printed, *re.split("[…\n]", shown))
    return printed
