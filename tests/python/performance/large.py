"""One member with more data than memory: what its work takes, and how long a read waits meanwhile.

The member runs in a control group that caps its memory, the system's cache of its files included. That needs root.
"""

import contextlib
import json
import os
import pathlib
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from cluster import EtcdCluster, Master
from loads import MIB, PATIENCE_SECONDS, QUOTA, bench, counter, fill, memory_mib, restart
from members import READY, Member, Running, b64, run, wait_until
from programs import PROGRAM, TOOLS

VALUE_BYTES = 4096
# The cap is this part of the data: 2 GB for 10 GB. A master under this load needs the least cap whatever its data.
CAP_PARTS = 5
LEAST_CAP_BYTES = 400 * 10**6
HOT_KEYS = 1_000
TAKEOVER_CAP_BYTES = 10**9
SECONDS = 5
PROBE_PAUSE_SECONDS = 0.002
CGROUPS = pathlib.Path("/sys/fs/cgroup")

# The cells of one column, by the names of their rows.
Column = dict[str, str]


@contextlib.contextmanager
def memory_cap(cap_bytes: int) -> Iterator[pathlib.Path]:
    """Makes a control group below this process's own, in either version of their interface."""
    own = dict(line.split(":", 2)[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in own:
        parent = CGROUPS / "memory" / own["memory"].lstrip("/")
        limit = "memory.limit_in_bytes"
    else:
        parent = CGROUPS / own[""].lstrip("/")
        limit = "memory.max"

    group = parent / f"quorate-{os.getpid()}"
    with contextlib.ExitStack() as cleanup:
        try:
            group.mkdir()
            cleanup.callback(group.rmdir)
            (group / limit).write_text(str(cap_bytes))
        except OSError as error:
            sys.exit(f"the memory of a member cannot be capped in {group} ({error}): run this as root")
        yield group


class CappedCluster(EtcdCluster):
    """One member that begins in a control group."""

    def __init__(self, group: pathlib.Path) -> None:
        super().__init__(PROGRAM, 1, QUOTA)
        self.group = group

    def start_master(self, master: Master, *flags: object) -> Running:
        master.running = self.spawn_capped(self.program, *self.server(master), *flags)
        return master.running

    def spawn_capped(self, *words: object) -> Running:
        return self.spawn("sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', self.group, *words)

    start = start_master

    def disk_mib(self) -> float:
        sizes = 0
        for file in (self.place / self.members[0].name).rglob("*"):
            with contextlib.suppress(FileNotFoundError):
                sizes += file.stat().st_blocks * 512
        return sizes / MIB


def with_reads(member: Member, work: Callable[[], Column]) -> tuple[Column, str]:
    """Does the work while one client reads one key again and again. Returns its result, and the longest wait."""
    longest = 0.0
    with ThreadPoolExecutor(1) as beside:
        working = beside.submit(work)
        while not working.done():
            asked = time.monotonic()
            member.call("kv/range", key=b64("bench/00000000"))
            longest = max(longest, time.monotonic() - asked)
            time.sleep(PROBE_PAUSE_SECONDS)
    return working.result(), f"{longest * 1000:,.0f} ms"


def timed(work: Callable[[], object]) -> str:
    begun = time.monotonic()
    work()
    return f"{time.monotonic() - begun:,.1f} s"


def measure(cluster: CappedCluster, keys: int) -> tuple[Column, Column]:
    """Returns the results, and the highest latency of a read during each step."""
    member = cluster.members[0]

    def rate(load: str) -> Column:
        report = bench(cluster, f"{load} --value-size {VALUE_BYTES} --duration {SECONDS}s")
        return {"{step}, per second": f"{report['per_second']:,.0f}"}

    def load_all() -> Column:
        report = fill(cluster, keys, VALUE_BYTES)
        written = counter(member, "io", "write_bytes") / keys
        return {
            "{step}, per second": f"{report['per_second']:,.0f}",
            "bytes written to disk per put": f"{written:,.0f}",
        }

    def compact() -> None:
        revision = member.call("kv/range", key=b64("k"))["header"]["revision"]
        request = json.dumps({"revision": revision, "physical": True})
        status, text = member.request("/v3/kv/compaction", request, PATIENCE_SECONDS)
        assert status == 200, text

    def replace_and_compact() -> Column:
        # So many random puts replace more than half of the values, which makes every file due for a rewrite.
        bench(cluster, f"put --clients 256 --key-space {keys} --count {keys} --value-size {VALUE_BYTES}")
        before = cluster.disk_mib()
        data_mib = keys * VALUE_BYTES / MIB

        def give_back() -> None:
            compact()
            wait_until("space", lambda: cluster.disk_mib() < 1.4 * data_mib + 256 or time.sleep(1), PATIENCE_SECONDS)

        seconds = timed(give_back)
        return {
            "disk usage before compaction": f"{before:,.0f} MiB",
            "disk usage after compaction": f"{cluster.disk_mib():,.0f} MiB",
            "compaction time": seconds,
        }

    steps: dict[str, Callable[[], Column]] = {
        "puts of new keys": load_all,
        "random reads of all keys": lambda: rate(f"get --clients 64 --key-space {keys}"),
        f"reads of {HOT_KEYS:,} hot keys": lambda: rate(f"get --clients 64 --key-space {HOT_KEYS}"),
        "lists of 500 keys": lambda: rate(f"list --clients 4 --key-space {keys}"),
        "random overwrites and compaction": replace_and_compact,
    }
    figures: Column = {}
    latencies: Column = {}
    for name, step in steps.items():
        results, latencies[name] = with_reads(member, step)
        figures |= {row.format(step=name): cell for row, cell in results.items()}

    figures["peak memory"] = f"{memory_mib(member, 'VmHWM'):,.0f} MiB"
    figures["restart after `kill -9`"] = timed(lambda: restart(cluster, member))
    figures["memory after restart"] = f"{memory_mib(member):,.0f} MiB"
    return figures, latencies


def print_table(corner: str, columns: dict[str, Column]) -> None:
    print(f"\n| {corner} | {' | '.join(columns)} |")
    print("|---" * (1 + len(columns)) + "|")
    for name in next(iter(columns.values())):
        print(f"| {name} | {' | '.join(column[name] for column in columns.values())} |", flush=True)


def print_large(gigabytes: list[float]) -> None:
    figures: dict[str, Column] = {}
    latencies: dict[str, Column] = {}
    for size in gigabytes:
        data_bytes = int(size * 10**9)
        cap_bytes = max(data_bytes // CAP_PARTS, LEAST_CAP_BYTES)
        with memory_cap(cap_bytes) as group, CappedCluster(group) as cluster:
            head = f"{size:g} GB of data, {cap_bytes / 10**9:g} GB of memory"
            figures[head], latencies[head] = measure(cluster, data_bytes // VALUE_BYTES)

    print_table("", figures)
    print_table("Highest read latency during", latencies)


def take_over(cluster: CappedCluster, keys: int) -> list[str]:
    """The time and the most memory of a restore from etcd's format, and of a start on etcd's directory."""
    (member,) = cluster.members
    data = cluster.place / member.name
    backup = cluster.place / "backup.db"
    etcdctl = ("env", "ETCDCTL_API=3", TOOLS / "etcd/usr/bin/etcdctl")

    fill(cluster, keys, VALUE_BYTES)
    expected = member.call("maintenance/hashkv")["hash"]
    run(*etcdctl, "--endpoints", member.url, "snapshot", "save", backup, seconds=PATIENCE_SECONDS)
    member.running.kill()
    shutil.rmtree(data)

    begun = time.monotonic()
    members = ("--node", 1, "--members", "1=127.0.0.1:7702/127.0.0.1:7701")
    restore = cluster.spawn_capped(PROGRAM, "snapshot", "restore", backup, *members, "--data-dir", data)
    _, status, usage = os.wait4(restore.process.pid, 0)
    assert status == 0, restore.output()
    restored = f"{time.monotonic() - begun:.1f} s, {usage.ru_maxrss / 1024:,.0f} MiB"
    shutil.rmtree(data)

    peers = ("--initial-cluster", f"{member.name}={member.peer}", "--initial-advertise-peer-urls", member.peer)
    place = ("--name", member.name, "--data-dir", data)
    run(*etcdctl, "snapshot", "restore", backup, *place, *peers, seconds=PATIENCE_SECONDS)
    backup.unlink()

    seconds = timed(lambda: cluster.start_master(member).says(READY, PATIENCE_SECONDS))
    assert member.call("maintenance/hashkv")["hash"] == expected
    return [restored, f"{seconds}, {memory_mib(member, 'VmHWM'):,.0f} MiB"]


def print_takeovers(gigabytes: list[float]) -> None:
    print("\n| etcd's data | `snapshot restore` | the first start of `quorate etcd` |\n|---|---|---|")
    for size in gigabytes:
        with memory_cap(TAKEOVER_CAP_BYTES) as group, CappedCluster(group) as cluster:
            cells = take_over(cluster, int(size * 10**9) // VALUE_BYTES)
        print(f"| {size:g} GB | {' | '.join(cells)} |", flush=True)
