"""Counts what a request costs the leader and a follower, and fails if a count is above its ceiling.

`cargo xtask counts` runs it. docs/reference/performance.md says how each figure is measured.
"""

import argparse
import itertools
import pathlib
import signal
import sys
import tomllib
from collections import Counter
from collections.abc import Callable
from functools import partial

import valgrind
from cluster import Cluster, Master
from heartbeats import Fleet
from loads import bench_at
from members import Member, Running, wait_until
from programs import PROGRAM, TARGET

COLUMNS = ["instructions", "allocations", "bytes copied", "system calls"]
CEILINGS = pathlib.Path(__file__).with_name("ceilings.toml")
PROFILES = TARGET / "counts"
FOLLOWERS = 2
REQUESTS = 10_000
KEYS = 10_000

# Valgrind slows a master down fifty times, so its timers must be as much slower.
SETTINGS = [
    *("--timing-heartbeat=500ms", "--timing-election-min=4s", "--timing-election-max=6s"),
    *("--timing-disk-stall=5s", "--timing-request-timeout=60s", "--threads=1"),
    *("--executor-ttl=5m", "--executor-grace=10s"),
]

# Sends the requests that are counted, and returns their number.
Load = Callable[[], int]


class Counted(Cluster):
    """Processes under a tool of Valgrind. `roles` has those whose counts are printed."""

    def __init__(self, tool: Callable[[pathlib.Path], list[str]], program: pathlib.Path) -> None:
        super().__init__(1 + FOLLOWERS, *SETTINGS, program=program)
        self.tool = tool(self.place)
        self.roles: dict[str, list[Running]] = {}

    def elect(self) -> Master:
        """Starts the masters, and returns their leader."""
        for master in self.masters:
            master.running = self.spawn(*self.tool, self.program, *self.server(master))
        for master in self.masters:
            master.running.says("the cluster began", 120)
        wait_until("all masters", lambda: all(it.request("/readyz")[0] == 200 for it in self.masters), 120, pause=0.5)

        [leader] = [master for master in self.masters if " leads " in master.running.output()]
        self.roles = {"leader": [leader.running], "follower": [it.running for it in self.masters if it is not leader]}
        return leader

    def start_floor(self, *tool: str) -> str:
        address = f"127.0.0.1:{Member('floor').port}"
        self.spawn(*tool, PROGRAM, "bench", "floor", address).says("serving")
        return address


def bench(endpoints: str, load: str, count: int = REQUESTS) -> int:
    return int(bench_at(endpoints, f"{load} --clients 256 --key-space {KEYS} --count {count}")["answers"])


def floor(cluster: Counted) -> Load:
    address = cluster.start_floor(*cluster.tool)
    cluster.roles = {"server": cluster.processes}
    return partial(bench, address, "put")


def keys(load: str, cluster: Counted, at_leader: bool = False) -> Load:
    leader = cluster.elect()
    bench(leader.client, "put --in-order", KEYS)
    return partial(bench, leader.client if at_leader else cluster.endpoints, load)


def fleet(load: Callable[[Fleet], int], cluster: Counted) -> Load:
    return partial(load, Fleet([cluster.elect().client], cluster.start_floor()))


# Each prepares a cluster, and returns its load.
SCENES: dict[str, Callable[[Counted], Load]] = {
    "floor": floor,
    "put": partial(keys, "put"),
    "put-at-leader": partial(keys, "put", at_leader=True),
    "transaction": partial(keys, "txn"),
    "read": partial(keys, "get"),
    "heartbeat": partial(fleet, Fleet.beat),
    "placement": partial(fleet, Fleet.place),
}


def count_calls(scene: str, program: pathlib.Path) -> dict[str, dict[str, float]]:
    """For each role: all columns but the bytes, for one request."""
    with Counted(valgrind.callgrind, program) as cluster:
        load = SCENES[scene](cluster)
        for running in itertools.chain(*cluster.roles.values()):
            valgrind.begin(running, cluster.place)
        requests = load()

        rows = {}
        for role, processes in cluster.roles.items():
            each = [valgrind.counted(running, cluster.place, PROFILES / f"{scene}.{role}") for running in processes]
            rows[role] = {name: sum(it[name] for it in each) / len(each) / requests for name in each[0]}
        return rows


def count_bytes(scene: str, program: pathlib.Path, with_load: bool) -> tuple[dict[str, float], int]:
    """The bytes that a process of each role copies in its whole life, and the number of requests."""
    with Counted(valgrind.dhat, program) as cluster:
        load = SCENES[scene](cluster)
        requests = load() if with_load else 0

        # This signal ends a master without a hand-over, which would be counted.
        for running in cluster.processes:
            running.process.send_signal(signal.SIGALRM)
        roles = cluster.roles.items()
        return {role: sum(map(valgrind.copied_bytes, each)) / len(each) for role, each in roles}, requests


def count(scene: str, program: pathlib.Path, with_bytes: bool) -> dict[str, dict[str, float]]:
    rows = count_calls(scene, program)

    if with_bytes:
        before, _ = count_bytes(scene, program, with_load=False)
        after, requests = count_bytes(scene, program, with_load=True)
        for role, row in rows.items():
            row["bytes copied"] = max(0, after[role] - before[role]) / requests
    return rows


def shown(figure: float | None) -> str:
    return "" if figure is None else f"{figure:,.{2 if figure < 10 else 0}f}"


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask counts --", description=__doc__)
    parser.add_argument("scenes", nargs="*", help=f"of {', '.join(SCENES)} [default: all]")
    parser.add_argument("--quick", action="store_true", help="leave out the bytes, which take two more runs")
    parser.add_argument("--program", type=pathlib.Path, default=PROGRAM, help="another build for the masters")
    options = parser.parse_args()

    for unknown in set(options.scenes) - set(SCENES):
        parser.error(f"`{unknown}` is no scene: they are {', '.join(SCENES)}")

    PROFILES.mkdir(parents=True, exist_ok=True)
    ceilings = tomllib.loads(CEILINGS.read_text())
    exceeded = []
    print(f"| request | at | {' | '.join(COLUMNS)} |\n{'|---' * (len(COLUMNS) + 2)}|")

    for scene in options.scenes or SCENES:
        total: Counter[str] = Counter()
        for role, row in count(scene, options.program, not options.quick).items():
            print(f"| {scene} | {role} | {' | '.join(shown(row.get(name)) for name in COLUMNS)} |", flush=True)
            total.update({name: figure * (FOLLOWERS if role == "follower" else 1) for name, figure in row.items()})

        # The share of the calls that each master takes varies from run to run, and the sum hardly does.
        for name, ceiling in zip(COLUMNS, ceilings[scene], strict=True):
            if total[name] > ceiling:
                exceeded.append(f"{scene}: {shown(total[name])} {name} at all masters, and the ceiling is {ceiling:,}")

    print(f"\n`callgrind_annotate` shows the profiles in {PROFILES}.")
    sys.exit("\n".join(exceeded) or 0)


if __name__ == "__main__":
    main()
