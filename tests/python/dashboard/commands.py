"""Sets a cluster up with the command line, as its operator would."""

import shlex

from backend import DEADLINE_SECONDS, Backend
from members import run

MARKUP = "<img src=x onerror=alert(1)><b>"
PASSWORD = "open sesame"


def quorate(cluster: Backend, line: str, user: str = "") -> str:
    """Runs a command, and returns what it has printed. A command that asks for a new password gets `PASSWORD`."""
    program = ["env", f"QUORATE_PASSWORD={PASSWORD}", cluster.program, "--user", user] if user else [cluster.program]
    words = [*program, "--endpoints", cluster.endpoints, *shlex.split(line)]
    return run(*words, stdin=PASSWORD, seconds=DEADLINE_SECONDS).stdout


def apply(cluster: Backend, job: str, *lines: str) -> None:
    """Applies a job file with these lines."""
    file = cluster.place / f"{job}.toml"
    file.write_text("\n".join([f'id = "{job}"', *lines]))
    quorate(cluster, f"job apply {file}")


def add_source(cluster: Backend, name: str) -> None:
    """Makes a file of 6,000 bytes a source."""
    (cluster.place / f"{name}.log").write_text("first\n" * 1000)

    file = cluster.place / f"{name}.yaml"
    file.write_text(f"source-id: {name}\nfrom: {{ path: {name}.log }}\n")
    quorate(cluster, f"source create {file}")


def start_task(cluster: Backend, name: str, sources: str) -> None:
    """Copies sources into the directory of the task's name."""
    file = cluster.place / f"{name}.yaml"
    file.write_text(f"name: {name}\nsources: [{sources}]\ntarget: {name}\n")
    quorate(cluster, f"task start {file}")
