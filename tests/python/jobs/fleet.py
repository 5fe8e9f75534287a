"""One master and its executors, in a temporary directory that is the current one."""

from __future__ import annotations

import contextlib
import json
import os
import pathlib
import re
import signal
from collections.abc import Iterator
from typing import Any

from cluster import Cluster
from members import Running, run, wait_until
from programs import PROGRAM, TOOLS


class Fleet(Cluster):
    def __init__(self, size: int = 1) -> None:
        super().__init__(size)
        self.work_inside()
        self.address, self.words = self.masters[0].client, (PROGRAM, "--endpoints", self.endpoints)

    start = Cluster.spawn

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
def started(size: int = 1) -> Iterator[Fleet]:
    with Fleet(size) as fleet:
        fleet.start_masters()
        fleet("kv put ready yes")
        yield fleet


def reload(executor: Running) -> None:
    """Restarts an executor in place, and waits until the new program serves."""
    known = len(executor.output())
    executor.process.send_signal(signal.SIGURG)
    wait_until("the restart", lambda: re.search("has restarted.*registered", executor.output()[known:], re.DOTALL))
    has(executor.output()[known:], " restarts ")


def has(text: str, *parts: str) -> None:
    assert all(part in text for part in parts), f"{[part for part in parts if part not in text]} not in:\n{text}"


def tour(page: str, seconds: float = 180) -> str:
    """Runs the `sh` blocks of a page on `quorate dev`, and finds its `text` blocks in what they print."""
    script, shown = ("".join(re.findall(rf"```{kind}\n(.*?)```", page, re.DOTALL)) for kind in ("sh", "text"))
    with Cluster(0) as empty:
        empty.work_inside()
        dev = empty.spawn(PROGRAM, "dev", "--data-dir", "dev")
        endpoints = re.findall(r"QUORATE_ENDPOINTS=\S+", dev.says("QUORATE_ENDPOINTS="))[0]
        pathlib.Path("quorate").symlink_to(PROGRAM)
        path = f"{os.getcwd()}:{os.environ['PATH']}:{TOOLS}/traefik/bin:{TOOLS}/http-clients/bin"
        try:
            printed = run("env", endpoints, f"PATH={path}", "bash", "-ec", script, seconds=seconds).stdout
        finally:
            dev.process.terminate()
            dev.process.wait()
    has(printed, *re.split("[…\n]", shown))
    return printed
