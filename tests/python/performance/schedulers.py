"""Runs the same tasks on Quorate and on Nomad: one server and one machine with room for 20 tasks each."""

import contextlib
import json
import pathlib
import socket
import statistics
import time

from cluster import Cluster
from members import Member, run, wait_until
from programs import PROGRAM, TOOLS

NOMAD = TOOLS / "nomad/bin/nomad"
SLOTS = 20
STARTS = 20
SHORT_TASKS = 300
PATIENCE_SECONDS = 600


class Scheduler(Cluster):
    api: Member

    def start(self) -> None:
        raise NotImplementedError

    def submit(self, job: str, tasks: int, script: str) -> None:
        raise NotImplementedError

    def is_finished(self, job: str) -> bool:
        raise NotImplementedError

    def ask(self, path: str, body: object = None) -> str:
        status, text = self.api.request(path, None if body is None else json.dumps(body))
        assert status == 200, f"{path}: {text}"
        return text

    def begin(self, job: str, tasks: int, then: str = "") -> float:
        """Returns the seconds from a job's submission until its last task has started, as that task has noted it."""
        times = self.place / f"{job}.times"
        times.touch()

        begun = time.time()
        self.submit(job, tasks, f"date +%s.%N >>{times}; {then}")
        wait_until(job, lambda: len(times.read_text().split()) >= tasks, PATIENCE_SECONDS)
        return max(map(float, times.read_text().split())) - begun

    def run_to_end(self, job: str, tasks: int) -> float:
        seconds = self.begin(job, tasks)
        wait_until(f"the end of {job}", lambda: self.is_finished(job))
        return seconds


class Quorate(Scheduler):
    def start(self) -> None:
        (self.api,) = self.masters
        self.start_masters()

        flags = ["--endpoints", self.endpoints, "--slots", SLOTS, "--data-dir", self.place / "agent"]
        self.spawn(PROGRAM, "agent", *flags).says("registered")

    def submit(self, job: str, tasks: int, script: str) -> None:
        definition = {"type": "JOB_TYPE_BATCH", "tasks": tasks, "argv": ["/bin/sh", "-c", script]}
        self.ask("/v2/jobs/apply", {"id": job, "definition": definition})

    def is_finished(self, job: str) -> bool:
        return "JOB_STATE_FINISHED" in self.ask("/v2/jobs/get", {"id": job})


class Nomad(Scheduler):
    def start(self) -> None:
        assert [name for _, name in socket.if_nameindex()] == ["lo"], "Nomad runs only in a network of its own"
        self.api = Member("nomad")

        settings = self.place / "nomad.hcl"
        settings.write_text(f"""
            data_dir = "{self.place}/nomad"
            bind_addr = "127.0.0.1"
            disable_update_check = true
            ports {{ http = {self.api.port} }}
            advertise {{ http = "127.0.0.1", rpc = "127.0.0.1", serf = "127.0.0.1" }}
            consul {{ auto_advertise = false, server_auto_join = false, client_auto_join = false }}
            server {{ enabled = true, bootstrap_expect = 1 }}
            plugin "raw_exec" {{ config {{ enabled = true }} }}
            client {{
              enabled = true
              network_interface = "lo"
              cpu_total_compute = {SLOTS * 100}
              options = {{
                "driver.allowlist" = "raw_exec"
                "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"
              }}
            }}""")
        self.spawn(NOMAD, "agent", "-config", settings)
        wait_until("Nomad's client", lambda: '"Status":"ready"' in self.api.request("/v1/nodes")[1])

    def submit(self, job: str, tasks: int, script: str) -> None:
        task = {"Name": job, "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]}}
        group = {"Name": job, "Count": tasks, "Tasks": [{**task, "Resources": {"CPU": 100, "MemoryMB": 64}}]}
        self.ask("/v1/jobs", {"Job": {"ID": job, "Type": "batch", "TaskGroups": [group]}})

    def is_finished(self, job: str) -> bool:
        return '"Status":"dead"' in self.ask(f"/v1/job/{job}")


def memory_mib() -> float:
    """Of all processes of the measurement, which has a /proc of its own. A page that they share counts once."""
    kib = 0
    for rollup in pathlib.Path("/proc").glob("[0-9]*/smaps_rollup"):
        with contextlib.suppress(OSError):
            kib += sum(int(line.split()[1]) for line in rollup.read_text().splitlines() if line.startswith("Pss:"))
    return kib / 1024


def tasks(program: pathlib.Path) -> dict[str, float]:
    with (Nomad if program == NOMAD else Quorate)(1) as scheduler:
        scheduler.start()
        starts = [scheduler.run_to_end(f"one-{number}", 1) for number in range(STARTS)]

        idle_mib = memory_mib()
        scheduler.begin("long", SLOTS, "exec sleep 10")
        busy_mib = memory_mib()
        wait_until("the end of the long tasks", lambda: scheduler.is_finished("long"))

        return {
            "submission to task start, ms": statistics.median(starts) * 1000,
            f"time to start {SHORT_TASKS} short tasks, ms": scheduler.run_to_end("many", SHORT_TASKS) * 1000,
            "memory per running task, KiB": (busy_mib - idle_mib) * 1024 / SLOTS,
        }


def nomad_version() -> str:
    return run(NOMAD, "version").stdout.splitlines()[0].replace(" v", " ")
