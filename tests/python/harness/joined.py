"""A cluster of `quorate init` and `quorate join`, with a directory for each machine."""

import json
import os
import pathlib
import shlex
import signal
from collections.abc import Iterator
from subprocess import CompletedProcess
from typing import Any
from unittest import mock

from cluster import Cluster
from members import PORTS, SOON, run, wait_until
from programs import PROGRAM

# The defaults of the timing suit machines that do nothing else.
PATIENT = {
    "QUORATE_TIMING_ELECTION_MIN": "1s",
    "QUORATE_TIMING_ELECTION_MAX": "1500ms",
    "QUORATE_TIMING_DISK_STALL": "1400ms",
    "QUORATE_DISK_RESERVE": "0",
    "QUORATE_CGROUP": "off",
    "QUORATE_TIMEOUT": f"{SOON}s",
}


def is_running(process: int) -> bool:
    try:
        return pathlib.Path(f"/proc/{process}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


class Joined(Cluster):
    """Calling it runs a command with the admin's credentials of the machine `one`."""

    def __init__(self) -> None:
        super().__init__(0)
        self.work_inside()
        self.enter_context(mock.patch.dict(os.environ, PATIENT, QUORATE_CREDENTIALS=str(self.place / "one/admin")))
        self.callback(self.end)
        self.ports: dict[str, int] = {}

    def tries(self, line: str, stdin: str = "") -> CompletedProcess[str]:
        return run(PROGRAM, *shlex.split(line), stdin=stdin, check=False, seconds=2 * SOON)

    def __call__(self, line: str, stdin: str = "") -> str:
        done = self.tries(line, stdin)
        assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"
        return done.stdout

    def fails(self, line: str) -> str:
        done = self.tries(line)
        assert done.returncode in (1, 2), f"{line}: {done.stdout}{done.stderr}"
        return done.stderr

    def json(self, line: str) -> Any:
        return json.loads(self.tries(f"-o json {line}").stdout)

    def options(self, machine: str) -> str:
        """A master also takes the next port."""
        port = self.ports.setdefault(machine, [next(PORTS), next(PORTS)][0])
        return f"--dir {machine} --name {machine} --address 127.0.0.1 --port {port}"

    def init(self, machine: str = "one", more: str = "") -> dict[str, str]:
        """Returns the tokens by role."""
        return dict(json.loads(self(f"-o json init {self.options(machine)} {more}"))["tokens"])

    def token(self, role: str, more: str = "") -> str:
        return self(f"token create {role} {more}").strip()

    def join(self, token: str, machine: str) -> None:
        self(f"join {token} {self.options(machine)}")

    def nodes(self) -> dict[str, Any]:
        return {it["id"]: it for it in self.json("node list")["nodes"]}

    def running(self, machine: str = "*") -> Iterator[int]:
        return filter(is_running, (int(it.read_text() or 0) for it in self.place.glob(f"{machine}/*.pid")))

    def stop(self, machine: str = "*") -> None:
        for process in self.running(machine):
            os.kill(process, signal.SIGKILL)
        wait_until("the processes end", lambda: not list(self.running(machine)))

    def restart_master(self, settings: str) -> None:
        """Restarts the first master with other lines in its `[backup]` table."""
        self.stop("one")
        file = pathlib.Path("one/server.toml")
        head, tail = file.read_text().split("[backup]\n")
        file.write_text(f"{head}[backup]\n{settings}\n[members]{tail.partition('[members]')[2]}")
        self.init()

    def end(self) -> None:
        self.stop()
        for log in self.place.glob("*/*.log"):
            # pytest shows this if the test has failed.
            print(f"--- {log}\n{log.read_text()[-1500:]}")
            assert "panicked at" not in log.read_text()
