"""The cluster of own-certificates.md: its files, addresses, certificates and users, with a folder for each machine."""

from __future__ import annotations

import contextlib
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from typing import Any
from unittest import mock

from cluster import Cluster
from members import SOON, Running, run, wait_until
from programs import DOCS, PROGRAM

INSTALL = (DOCS / "operations/own-certificates.md").read_text()
RUNBOOKS = ("operations/maintenance", "operations/backups", "operations/recovery", "operations/security")
PAGES = " ".join(" ".join((DOCS / f"{page}.md").read_text().split()) for page in RUNBOOKS)
SERVER, AGENT = re.findall(r"```toml\n(.*?)```", INSTALL, re.DOTALL)
# The machines of the page, and three more. The tests have a network of their own, in which these are on loopback.
ADDRESSES = [f"10.0.0.{node}" for node in range(1, 7)]
# The defaults of the timing suit machines that do nothing else.
PATIENT = '[timing]\nelection_min = "1s"\nelection_max = "1500ms"\ndisk_stall = "1400ms"\n[disk]\nreserve = 0\n'


def commands(start: str) -> list[str]:
    """The commands of own-certificates.md that begin so, without the program's name."""
    lines = [
        line.split("#")[0].removeprefix("quorate ")
        for line in INSTALL.splitlines()
        if re.match(f"quorate ({start})", line)
    ]
    assert lines, start
    return lines


class Machine:
    """A master's or an executor's machine."""

    running: Running

    def __init__(self, cluster: Installed, name: str, kind: str, settings: str) -> None:
        self.cluster, self.kind, self.root = cluster, kind, pathlib.Path(name).absolute()
        self.tls, self.settings = self.root / "etc/quorate/tls", self.root / "etc/quorate/settings.toml"
        self.data = self.root / "var/lib" / ("quorate" if kind == "master" else "quorate-agent")

        self.tls.mkdir(parents=True)
        self.settings.write_text(settings.replace('= "/', f'= "{self.root}/'))
        self.install("certs/ca.pem")
        self.install_pair("certs")

    def install(self, file: str, name: str = "") -> None:
        shutil.copy(file, self.tls / (name or os.path.basename(file)))

    def install_pair(self, folder: str) -> None:
        self.install(f"{folder}/{self.kind}.pem")
        self.install(f"{folder}/{self.kind}-key.pem")

    def edit(self, old: str, new: str) -> None:
        text = self.settings.read_text()
        assert old in text, text
        self.settings.write_text(text.replace(old, new, 1))

    def start(self, *flags: str) -> None:
        command = "server" if self.kind == "master" else "agent"
        self.running = self.cluster.spawn(PROGRAM, command, "--config", self.settings, *flags)
        self.running.says("starts" if self.kind == "master" else "registered")

    def stop(self) -> None:
        self.running.process.terminate()
        assert self.running.process.wait(SOON) == 0

    def lose_disk(self) -> None:
        self.running.kill()
        shutil.rmtree(self.data)

    @contextlib.contextmanager
    def reloading(self) -> Iterator[None]:
        """Waits until the process uses the files that the block has changed."""
        before = self.running.output().count("new certificates are in use")
        yield
        wait_until("new certificates", lambda: self.running.output().count("new certificates are in use") > before)


class Installed(Cluster):
    """Calling it runs a command as root, on the operator's own machine."""

    def __init__(self) -> None:
        super().__init__(0)
        self.work_inside()
        for address in ADDRESSES:
            run("ip", "address", "replace", f"{address}/32", "dev", "lo")

        self.environment = " ".join(re.findall(r"^export (.*)", INSTALL, re.MULTILINE)).split()
        self.enter_context(mock.patch.dict(os.environ, QUORATE_TIMEOUT=f"{SOON}s"))
        self(*commands("certs create"))
        self.machines = {node: self.machine(node) for node in (1, 2, 3)}

    def machine(self, node: int, name: str = "") -> Machine:
        return Machine(
            self, name or f"machine-{node}", "master", SERVER.replace("node = 1", f"node = {node}") + PATIENT
        )

    def executor(self, name: str = "executor", port: int = 7800) -> Machine:
        machine = Machine(self, name, "executor", AGENT.replace(":7800", f":{port}"))
        machine.start("--cgroup", "off", "--name", name)
        return machine

    def tries(self, line: str, stdin: str = "secret") -> subprocess.CompletedProcess[str]:
        return run("env", *self.environment, PROGRAM, *shlex.split(line), stdin=stdin, check=False)

    def __call__(self, line: str, stdin: str = "secret") -> str:
        done = self.tries(line, stdin)
        assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def json(self, line: str) -> Any:
        return json.loads(self.tries(f"-o json {line}").stdout)

    def as_written(self, line: str) -> str:
        """Runs a command that a runbook has, word for word."""
        assert line in PAGES, line
        return self(line)

    def join(self, node: int, name: str = "", host: str = "") -> Machine:
        """Adds a master as a learner, and starts it."""
        host = host or f"10.0.0.{node}"
        member = self.json("member list")["members"][0]["client_address"]
        self(f"member add {node} --peer {host}:7702 --client {host}:7701")

        machine = self.machines[node] = self.machine(node, name)
        machine.edit(f"node = {node}", f'node = {node}\njoin = "{member}"')
        machine.start()
        return machine

    def renew(self, hosts: list[str]) -> str:
        return self(f"certs issue certs master --renew --hosts {','.join(hosts)}")

    def ask_at(self, hosts: list[str]) -> None:
        self.environment.append("QUORATE_ENDPOINTS=" + ",".join(f"{host}:7701" for host in hosts))

    def promote(self, line: str) -> None:
        assert line in PAGES, line
        wait_until(line, lambda: self.tries(line).returncode == 0)

    def voters(self) -> list[int]:
        return [member["id"] for member in self.json("member list")["members"] if member["part"] == "voter"]

    def holds_its_key(self) -> bool:
        self("kv put later yes")
        return self("kv get kept").strip() == "yes"


@contextlib.contextmanager
def installed() -> Iterator[Installed]:
    with Installed() as cluster:
        for machine in cluster.machines.values():
            machine.start()
        cluster("kv put kept yes")
        cluster("level release")
        for line in commands("user|role|auth"):
            cluster(line)
        yield cluster
