"""The runbook "A poison entry" of recovery.md. The build with the next format panics at a put of one key."""

import json
import re
import subprocess
from typing import Any

import pytest
from cluster import Cluster, Master
from machines import PAGES
from members import SOON, run, wait_until
from programs import NEXT, PROGRAM

POISON = "injected-poison-entry"


class Poisonable(Cluster):
    def tries(self, line: str, seconds: int = SOON // 2) -> subprocess.CompletedProcess[str]:
        return run(self.program, "--endpoints", self.endpoints, "--timeout", f"{seconds}s", *line.split(), check=False)

    def json(self, line: str) -> Any:
        done = self.tries(f"-o json {line}")
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def begin(self) -> None:
        self.work_inside()
        self.start_masters()
        wait_until(
            "the newest level", lambda: (it := self.json("level show"))["level"] == it["masters"][0]["program_level"]
        )

    def crashed_at(self, master: Master) -> int:
        assert master.running.process.wait(SOON) != 0
        self.processes.remove(master.running)

        found = re.search(r"applying entry (\d+) \(Put\) panicked: an injected panic", master.running.output())
        assert found, master.running.output()
        return int(found[1])


@pytest.mark.parametrize("size", [1, 3])
def test_a_poison_entry_is_dropped(size: int) -> None:
    assert "--before 1204 --dry-run" in PAGES and "--before 1204 --force-new-cluster" in PAGES

    with Poisonable(size, program=NEXT) as cluster:
        cluster.begin()
        revision = cluster.json("kv put kept yes")["revision"]
        assert cluster.tries(f"kv put {POISON} yes", seconds=3).returncode != 0

        chosen = wait_until("a crash", lambda: next((it for it in cluster.masters if it.running.process.poll()), None))
        index = cluster.crashed_at(chosen)
        others = [master for master in cluster.masters if master is not chosen]
        if not others:
            cluster.start_master(chosen)
            assert cluster.crashed_at(chosen) == index
        for master in others:
            master.running.kill()
            cluster.processes.remove(master.running)

        recover = f"recover --data-dir {chosen.name} --node {chosen.node}"
        for flags in ("", f"--before {index + 1}"):
            refused = cluster.tries(f"{recover} {flags} --dry-run")
            assert refused.returncode == 1 and f"applying entry {index} (Put)" in refused.stderr
        assert f"drops entry {index}: " in cluster.tries(f"{recover} --before {index} --dry-run").stdout

        dropped = cluster.json(f"{recover} --before {index} --force-new-cluster --yes")["dropped"]
        assert (dropped["entries"][0]["index"], dropped["entries"][0]["kind"]) == (index, "Put")
        cluster.start_master(chosen)
        assert cluster.json("kv put later yes")["revision"] > revision + 1_000_000_000

        for master in others:
            cluster.json(f"member add {master.node} --peer 127.0.0.1:{master.peer_port} --client {master.client}")
            cluster.spawn(NEXT, *f"server --node {master.node} --join {chosen.client} --data-dir {master.node}".split())
            cluster.json(f"member promote {master.node} --wait")
        assert cluster.tries("kv get kept").stdout.strip() == "yes"

        old = f"recover --data-dir {dropped['old_files']} --node {chosen.node} --before {index} --dry-run"
        assert cluster.json(old)["dropped"]["entries"] == dropped["entries"]


def test_the_shipped_program_has_no_injection() -> None:
    with Poisonable(1, program=PROGRAM) as cluster:
        cluster.begin()
        cluster.json(f"kv put {POISON} yes")
