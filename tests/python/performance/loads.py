"""Runs `quorate bench` against members that have etcd's API, and reads what the system knows of their processes."""

import json
import os
import pathlib
from typing import Any

from cluster import EtcdCluster
from members import READY, Member, b64, run
from programs import PROGRAM

MIB = 2**20
# etcd takes 2 GiB unless it is told otherwise.
QUOTA = "--quota-backend-bytes=68719476736"
PATIENCE_SECONDS = 1800


def bench_words(urls: str, load: str) -> list[object]:
    options = f"--api etcd --spread --prefix bench/ --warm-up 0s --timeout 60s --endpoints {urls} -o json"
    return [PROGRAM, "bench", *load.split(), *options.split()]


def report_of(output: str) -> dict[str, Any]:
    report: dict[str, Any] = json.loads(output)
    assert not report["errors"], report["errors"]
    return report


def bench_at(urls: str, load: str) -> dict[str, Any]:
    return report_of(run(*bench_words(urls, load), seconds=PATIENCE_SECONDS).stdout)


def bench(cluster: EtcdCluster, load: str) -> dict[str, Any]:
    """Spreads the clients over all members, and returns the report."""
    return bench_at(cluster.urls(), load)


def fill(cluster: EtcdCluster, keys: int, value_bytes: int) -> dict[str, Any]:
    return bench(cluster, f"put --clients 256 --in-order --key-space {keys} --count {keys} --value-size {value_bytes}")


def process_file(member: Member, name: str) -> str:
    return pathlib.Path(f"/proc/{member.running.process.pid}/{name}").read_text()


def counter(member: Member, file: str, name: str) -> int:
    lines = (line.split() for line in process_file(member, file).splitlines())
    return next(int(words[1]) for words in lines if words[0] == f"{name}:")


def memory_mib(member: Member, kind: str = "VmRSS") -> float:
    """`VmRSS` is all that is resident, `RssAnon` is without the pages of files, and `VmHWM` is the most so far."""
    return counter(member, "status", kind) / 1024


def processor_seconds(member: Member) -> float:
    # The fields after the name of the program, which may have spaces.
    fields = process_file(member, "stat").rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def restart(cluster: EtcdCluster, member: Member) -> None:
    """Kills a member, starts it, and waits until it has caught up."""
    member.running.kill()
    cluster.start(member).says(READY, PATIENCE_SECONDS)

    while member.request("/v3/kv/range", json.dumps({"key": b64("bench/00000000")}))[0] != 200:
        assert member.running.process.poll() is None, member.running.output()
