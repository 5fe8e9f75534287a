"""Measures a cluster on this machine, and writes the figures between the two markers of docs/reference/performance.md.

`cargo xtask performance` builds the programs and runs this in a network of its own. To run it directly:

    QUORATE_BIN=target/release/quorate QUORATE_SIM_BIN=target-sim/seeds/quorate-sim \\
    PYTHONPATH=tests/python/harness:tests/python/security \\
    target/tools/python/bin/python tests/python/performance/page.py

A failed request or a missing field ends the program with an error, and the page stays as it was.
"""

import argparse
import contextlib
import datetime
import json
import os
import pathlib
import re
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from cluster import Cluster, EtcdCluster, Master
from fixture import Secured
from members import run, wait_until
from programs import DOCS, PROGRAM, ROOT, SIMULATOR, TARGET, TOOLS

PAGE = DOCS / "reference/performance.md"
BEGIN = "<!-- begin of the measured figures -->"
END = "<!-- end of the measured figures -->"
ETCD = TOOLS / "etcd/usr/bin/etcd"

# How long one command may take, in seconds. Only a command that hangs comes near it.
PATIENCE = 300
# The feature level that has everything which the loads use.
NEEDED_LEVEL = 6

# The loads, as arguments of `quorate bench`. Reads come first, so that no snapshot of earlier writes disturbs them.
READS = [f"get --key-space 1000 --clients {clients}" for clients in (1, 64, 256)]
PUTS = [f"put --clients {clients}" for clients in (1, 64, 256)]
VECTOR_DATABASE = ["timestamp --clients 1", "timestamp --clients 1000 --connections 1", "assign --clients 64"]
WITH_TLS = [READS[1], PUTS[1]]
IN_EXTERNAL_MODE = PUTS[:2]

# The name of each row, its step and field in the report of `quorate bench fleet`, and its format.
FLEET_ROWS = [
    ("Registering all executors, s", "executors register", "seconds", ".1f"),
    ("Starting ten tasks on each, s", "tasks start", "seconds", ".1f"),
    ("Idle fleet: CPU cores of the leader", "the fleet is idle", "leader_cores", ".2f"),
    ("Idle fleet: CPU cores of all executors", "the fleet is idle", "executor_cores", ".2f"),
    ("Leader killed: expired leases", "the leader is killed", "registrations", ","),
    ("Leader killed: restarted tasks", "the leader is killed", "task_starts", ","),
    ("Leader killed: lease margin, ms", "the leader is killed", "lease_margin_ms", ","),
    ("Rolling restart: expired leases", "all masters restart in turn", "registrations", ","),
    ("Rolling restart: restarted tasks", "all masters restart in turn", "task_starts", ","),
    ("Rolling restart: lease margin, ms", "all masters restart in turn", "lease_margin_ms", ","),
    ("Replacing the tasks of a lost zone, including 7 s for their leases, s", "a zone is lost", "seconds", ".1f"),
]


@dataclass(frozen=True)
class Effort:
    """How long and how often each thing is measured."""

    rounds: int
    warm_up: str
    duration: str
    real_executors: tuple[int, ...]
    stored_puts: int
    executors: int
    seeds: int


FULL = Effort(
    rounds=3,
    warm_up="300ms",
    duration="8s",
    real_executors=(500, 1000),
    stored_puts=500_000,
    executors=10_000,
    seeds=200,
)
QUICK = Effort(rounds=1, warm_up="0s", duration="300ms", real_executors=(3,), stored_puts=1000, executors=100, seeds=2)


class Rates:
    """The reports of `quorate bench`, for each kind of cluster and each load."""

    def __init__(self, effort: Effort) -> None:
        self.flags = f"--warm-up {effort.warm_up} --duration {effort.duration} --keep"
        self.reports: defaultdict[tuple[str, str], list[Any]] = defaultdict(list)

    def measure(self, kind: str, client: Sequence[object], loads: Iterable[str]) -> None:
        """`client` is the command line that reaches the cluster, up to its subcommand."""
        for load in loads:
            report = bench(client, f"{load} {self.flags}")
            self.reports[kind, load].append(report)
            progress(f"{kind}: {load}: {report['per_second']:,.0f} a second")

    def median(self, kind: str, load: str, field: str = "per_second") -> float:
        return statistics.median(float(report[field]) for report in self.reports[kind, load])

    def spread(self, kind: str, load: str) -> str:
        rates = [report["per_second"] for report in self.reports[kind, load]]
        return f"{min(rates):,.0f} to {max(rates):,.0f}"


def progress(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def bench(client: Sequence[object], arguments: str) -> Any:
    report = json.loads(run(*client, "bench", *arguments.split(), "-o", "json", seconds=PATIENCE).stdout)
    if report["errors"] or not report["answers"]:
        raise RuntimeError(f"bench {arguments}: {report['answers']} answers, and these errors: {report['errors']}")
    return report


def table(heads: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    lines = ["| " + " | ".join(map(str, cells)) + " |" for cells in (heads, *rows)]
    return "\n".join([lines[0], "|---" * len(heads) + "|", *lines[1:]])


class Masters(Cluster):
    """Masters with the default settings. With `store`, they keep their logs in the etcd at that address."""

    def __init__(self, size: int, store: str = "") -> None:
        super().__init__(size)
        self.store = store
        self.client = [PROGRAM, "--endpoints", self.endpoints]

    def server(self, master: Master) -> list[object]:
        words = super().server(master)
        if self.store:
            place = words.index("--data-dir")
            words[place : place + 2] = ["--metastore", f"etcd://{self.store}"]
        return words


def wait_until_ready(master: Master) -> None:
    wait_until(f"{master.name} is ready", lambda: master.request("/readyz")[0] == 200, PATIENCE, 0.01)
    wait_until("the feature level", lambda: master.metric("quorate_feature_level") >= NEEDED_LEVEL, PATIENCE, 0.01)


@contextlib.contextmanager
def running_masters(size: int, store: str = "") -> Iterator[Masters]:
    with Masters(size, store) as cluster:
        cluster.start_masters()
        for master in cluster.masters:
            wait_until_ready(master)
        yield cluster


def measure_rates(effort: Effort) -> Rates:
    """Each round visits every kind of cluster, so that a slow minute of the machine does not fall on one of them."""
    rates = Rates(effort)

    for _ in range(effort.rounds):
        with running_masters(1) as cluster:
            rates.measure("one", cluster.client, PUTS)

        with running_masters(3) as cluster:
            rates.measure("three", cluster.client, [*READS, *VECTOR_DATABASE, *PUTS])

        with Secured(3) as secured:
            secured.start()
            secured.enable("ann")
            secured("role grant ann readwrite keys")
            secured.first = next(it for it in secured.masters if it.metric("etcd_server_is_leader"))
            rates.measure("tls", secured.words("", "ann"), WITH_TLS)

        with EtcdCluster(ETCD, 1) as store, running_masters(3, store.endpoints) as cluster:
            rates.measure("external", cluster.client, IN_EXTERNAL_MODE)

    return rates


def own_api(rates: Rates) -> str:
    def row(size: int, kind: str, load: str) -> list[object]:
        return [
            size,
            f"`quorate bench {load}`",
            f"{rates.median(kind, load):,.0f}",
            rates.spread(kind, load),
            f"{rates.median(kind, load, 'p50_ms'):.2f}",
            f"{rates.median(kind, load, 'p99_ms'):.2f}",
            f"{rates.median(kind, load, 'all_cpu_us_per_answer'):,.1f}",
        ]

    heads = [
        "Masters",
        "Command",
        "Requests per second",
        "Slowest to fastest run",
        "Median latency, ms",
        "p99 latency, ms",
        "CPU per request, µs",
    ]
    rows = [row(1, "one", load) for load in PUTS]
    rows += [row(3, "three", load) for load in (*PUTS, *READS, *VECTOR_DATABASE)]
    return f"### Writes, reads, timestamps and segments\n\n{table(heads, rows)}"


def tls_and_external_mode(rates: Rates) -> str:
    def row(name: str, kind: str, load: str) -> list[str]:
        rate = rates.median(kind, load)
        return [name, f"`quorate bench {load}`", f"{rate:,.0f}", f"{100 * rate / rates.median('three', load):.0f} %"]

    heads = ["Three masters", "Command", "Requests per second", "Relative to three masters in the table above"]
    rows = [row("with mutual TLS and a user", "tls", load) for load in WITH_TLS]
    rows += [row("in external mode", "external", load) for load in IN_EXTERNAL_MODE]
    return f"### TLS and external mode\n\n{table(heads, rows)}"


def large_job(effort: Effort) -> str:
    specification = {"type": "JOB_TYPE_BATCH", "argv": ["true"], "tasks": 10_000}
    requests = {
        "submit": {"id": "large", "specification": specification},
        "cancel": {"id": "large"},
        "delete": {"id": "large"},
    }
    times: defaultdict[str, list[float]] = defaultdict(list)
    progress("a job of 10,000 tasks")

    with running_masters(1) as cluster:
        for _ in range(5 * effort.rounds):
            for name, body in requests.items():
                begun = time.monotonic()
                status, text = cluster.masters[0].request(f"/v1/jobs/{name}", json.dumps(body))
                times[name].append(1000 * (time.monotonic() - begun))
                if status != 200:
                    raise RuntimeError(f"{name}: {status} {text}")

    rows = [
        [f"`/v1/jobs/{name}`", f"{statistics.median(each):.0f}", f"{max(each):.0f}"] for name, each in times.items()
    ]
    return "### A job of 10,000 tasks\n\n" + table(["Request", "Median latency, ms", "Highest latency, ms"], rows)


def fleet_on_sockets(effort: Effort) -> str:
    def steps_of(executors: int) -> dict[str, Any]:
        command = f"bench fleet --executors {executors}"
        progress(command)
        report = json.loads(run(PROGRAM, *command.split(), "-o", "json", seconds=PATIENCE).stdout)
        return {step["step"]: step for step in report["steps"]}

    reports = [steps_of(executors) for executors in effort.real_executors]
    rows = [[name, *(f"{steps[step][field]:{form}}" for steps in reports)] for name, step, field, form in FLEET_ROWS]
    heads = ["`quorate bench fleet --executors`", *(f"{executors:,}" for executors in effort.real_executors)]
    return f"### A fleet on real sockets\n\n{table(heads, rows)}"


def memory_and_restart(effort: Effort) -> str:
    def memory(master: Master) -> str:
        return f"{master.metric('process_resident_memory_bytes') / 2**20:,.0f}"

    def keys(master: Master) -> float:
        return master.metric("etcd_debugging_mvcc_keys_total")

    # Keys are drawn at random, so a large key space makes nearly every put a new key.
    load = f"put --clients 256 --key-space 10000000 --count {effort.stored_puts} --warm-up 0s --keep"
    progress(f"bench {load}")

    with running_masters(3) as cluster:
        bench(cluster.client, load)
        wait_until("equal copies", lambda: len({keys(master) for master in cluster.masters}) == 1)
        follower = next(master for master in cluster.masters if not master.metric("etcd_server_is_leader"))
        stored = keys(follower)
        loaded = memory(follower)

        follower.running.kill()
        begun = time.monotonic()
        cluster.start_master(follower)
        wait_until_ready(follower)
        wait_until("all keys", lambda: keys(follower) == stored, PATIENCE, 0.01)
        row = [f"`quorate bench {load}`", f"{stored:,.0f}", loaded, f"{time.monotonic() - begun:.1f}", memory(follower)]

    heads = ["Command", "Keys", "Follower memory, MiB", "Restart after `kill -9`, s", "Memory after restart, MiB"]
    return f"### Memory and restart\n\n{table(heads, [row])}"


def fleet(executors: int) -> str:
    command = f"fleet --executors {executors}"
    progress(command)
    head, *lines = run(SIMULATOR, *command.split(), seconds=PATIENCE).stdout.splitlines()

    # The simulator has no JSON for this command. Its columns are at least two spaces apart.
    columns = re.split(r" {2,}", head.strip())
    rows = [re.split(r" {2,}", line) for line in lines]
    expected = ["count", "seconds", "a second", "longest, ms", "MiB"]
    if columns != expected or not rows or any(len(row) != len(expected) + 1 for row in rows):
        raise RuntimeError(f"{command} prints another table than expected: {[head, *lines]}")

    cells = [
        [step, f"{int(count):,}", seconds, *(f"{int(figure):,}" for figure in rest)]
        for step, count, seconds, *rest in rows
    ]
    heads = ["Step", "Count", "Seconds", "Per second", "Longest loop iteration, ms", "Memory, MiB"]
    return f"With `quorate-sim {command}`:\n\n{table(heads, cells)}"


def seeds(effort: Effort) -> str:
    command = f"run --seeds 0..{effort.seeds} --duration 5..15"
    progress(command)
    output = run(SIMULATOR, *command.split(), "--no-shrink", "-o", "json", seconds=PATIENCE).stdout
    summary = json.loads(output.splitlines()[-1])

    per_second = [f"{summary[field] / summary['wall_seconds']:,.1f}" for field in ("seeds", "simulated_seconds")]
    heads = ["Command", "Seeds per second", "Simulated seconds per second"]
    return "### The simulator\n\n" + table(heads, [[f"`quorate-sim {command}`", *per_second]])


def file_system(directory: pathlib.Path) -> str:
    return run("findmnt", "--noheadings", "--output", "FSTYPE", "--target", directory).stdout.split()[-1]


def commit() -> str:
    git = ("git", "-C", ROOT)
    changed = run(*git, "status", "--porcelain", "--untracked-files=no", "--", f":!{PAGE.relative_to(ROOT)}").stdout
    name = run(*git, "rev-parse", "--short", "HEAD").stdout.strip()
    return f"`{name}`, with uncommitted changes" if changed else f"`{name}`"


def machine() -> str:
    # Only some architectures name their model there.
    model = re.search(r"^model name\s*: (.+)$", pathlib.Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    processors = f"{len(os.sched_getaffinity(0))} CPUs ({model[1] if model else os.uname().machine})"
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    return f"{processors}, {memory:.0f} GiB of memory, Linux {os.uname().release.partition('-')[0]}"


def circumstances(effort: Effort, rates: Rates, directory: pathlib.Path) -> str:
    sync_ms = statistics.median(report["masters"][0]["sync_ms"] for report in rates.reports["one", PUTS[0]])
    version = run(PROGRAM, "--version").stdout.split()[1]
    etcd_version = run(ETCD, "--version").stdout.split()[2]

    rows = [
        ["Date", datetime.datetime.now(datetime.UTC).date()],
        ["Commit", commit()],
        ["Versions", f"Quorate {version}, etcd {etcd_version}"],
        ["Machine", machine()],
        ["Disk", f"{file_system(directory)}; a log fsync takes {sync_ms:.2f} ms"],
        ["Throughput and latency", f"the median of {effort.rounds} runs, each with `{rates.flags}`"],
    ]
    return table(["Test setup", ""], rows)


def around_figures(page: str) -> tuple[str, str]:
    """The text before and after the figures, with the markers."""
    if page.count(BEGIN) != 1 or page.count(END) != 1 or page.index(END) < page.index(BEGIN):
        raise RuntimeError(f"{PAGE} must have the line {BEGIN} once, and after it the line {END} once")
    return page[: page.index(BEGIN) + len(BEGIN)], page[page.index(END) :]


def write_page(figures: str) -> None:
    before, after = around_figures(PAGE.read_text())
    PAGE.write_text(f"{before}\n\n{figures}\n\n{after}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="very short runs, which are printed and not written")
    parser.add_argument(
        "--directory",
        type=pathlib.Path,
        default=TARGET / "performance",
        help="where the masters keep their data: on the disk that is to be measured [default: target/performance]",
    )
    options = parser.parse_args()
    effort = QUICK if options.quick else FULL

    # Whatever would spoil the run is found before it begins.
    around_figures(PAGE.read_text())
    for program in (PROGRAM, SIMULATOR, ETCD):
        if not program.is_file():
            sys.exit(f"{program} is missing: `cargo xtask performance` builds and fetches the programs")

    directory = options.directory.absolute()
    directory.mkdir(parents=True, exist_ok=True)
    if file_system(directory) in ("tmpfs", "ramfs") and not options.quick:
        sys.exit(f"{directory} is in memory, where a sync costs nothing: name another one with --directory")

    # The harness and `quorate bench fleet` both keep their data in temporary directories.
    tempfile.tempdir = os.environ["TMPDIR"] = str(directory)

    rates = measure_rates(effort)
    parts = [
        circumstances(effort, rates, directory),
        own_api(rates),
        tls_and_external_mode(rates),
        memory_and_restart(effort),
        fleet_on_sockets(effort),
        large_job(effort),
        "### Scheduler throughput",
        fleet(effort.executors),
        fleet(10 * effort.executors),
        seeds(effort),
    ]
    figures = "\n\n".join(parts)

    print(figures)
    if not options.quick:
        write_page(figures)


if __name__ == "__main__":
    main()
