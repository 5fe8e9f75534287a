"""How long `quorate simulate` takes: for the loss of a zone, and for a search during a deploy."""

import json
import pathlib
import statistics
import time

from cluster import Cluster
from members import run
from programs import PROGRAM

ZONES = "abcd"
PATIENCE_SECONDS = 1800


def service(number: int, tasks: int, command: str = "serve") -> dict[str, object]:
    return {
        "id": f"service-{number}",
        "type": "service",
        "command": command,
        "tasks": tasks,
        "resources": {"cpu": 1, "memory": "2GiB"},
        "ports": ["http"],
        "health": {"http": "/"},
        "placement": {"spread": "zone"},
    }


def seconds(executors: int, services: int, tasks: int, *flags: str) -> float:
    """The time of one whole command, after which all services must be whole."""
    each = {"count": executors // len(ZONES), "resources": {"cpu": 16, "memory": "64GiB"}}
    files = {
        "fleet.json": {"machines": [{"name": zone, "labels": {"zone": zone}, **each} for zone in ZONES]},
        "jobs.json": [service(number, tasks) for number in range(services)],
        "next.json": service(0, tasks, "serve again"),
    }

    with Cluster(0) as empty:
        empty.work_inside()
        for name, content in files.items():
            pathlib.Path(name).write_text(json.dumps(content))

        begun = time.monotonic()
        run(
            PROGRAM,
            "simulate",
            "jobs.json",
            "--fleet=fleet.json",
            "--expect=* is whole",
            *flags,
            seconds=PATIENCE_SECONDS,
        )
        return time.monotonic() - begun


def print_simulations(rounds: int) -> None:
    search = ("--apply=next.json", "--seeds=1000", "--budget=lose 2 machines")
    stories = {
        "zone failure with 1,000 executors and 10,000 tasks": (1_000, 100, 100, "--lose=zone=a"),
        "zone failure with 10,000 executors and 100,000 tasks": (10_000, 1_000, 100, "--lose=zone=a"),
        "loss of two executors during a deploy, with 20 executors and 200 tasks (1,000 seeds)": (20, 50, 4, *search),
    }

    print("\n| `quorate simulate` | seconds |\n|---|---|")
    for name, story in stories.items():
        print(f"| {name} | {statistics.median(seconds(*story) for _ in range(rounds)):.1f} |", flush=True)
