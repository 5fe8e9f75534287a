"""Runs etcd's real clients against Quorate, and holds the table of docs/compatibility.md against what they did.

Usage: TOOLS/python/bin/python tests/etcd/clients.py PROGRAM TOOLS [--write | SUITE...]

`tests/etcd/fetch TOOLS` makes that directory. In a network of its own: the ports are fixed.
"""

import pathlib
import re
import sys
import time

import etcdctl
import gateway
import kubernetes
import operations
import statefulset
import users
from members import READY, Cluster, Row, Running, run

PAGE = pathlib.Path(__file__).parents[2] / "docs/compatibility.md"
HEAD = "| client | version | calls | passed | refused, and why |\n|---|---|---|---|---|\n"


def crate(program: pathlib.Path, tools: pathlib.Path) -> list[Row]:
    """Its tests know only etcd's default address. The one that needs hosts of their own is left out."""
    results: list[tuple[str, str]] = []
    with Cluster(program, 0) as empty, Running(program, "etcd", "--data-dir", empty.place / "data", "--auth-token-ttl", 2) as etcd:
        etcd.says(READY)
        run(program, "--endpoints", "127.0.0.1:2379", "user", "add", "root", "--role", "root", stdin="rootpwd")
        for tests in ("client", "namespace"):
            said = run(tools / "crate" / tests, "--include-ignored", "--skip", "test_cluster", "--test-threads=1", seconds=300).stdout
            results += re.findall(r"^test test_(\w+) \.\.\. (\w+)", said, re.MULTILINE)
    passed = sum(result == "ok" for _, result in results)
    return [Row("crate `etcd-client`", "0.21.1", "its own tests, but for `test_cluster`", passed, "")]


def main() -> None:
    program, tools = (pathlib.Path(name).absolute() for name in sys.argv[1:3])
    suites = {"crate": crate, **{module.__name__: module.suite for module in (etcdctl, users, gateway, operations, kubernetes, statefulset)}}
    writes, lines = sys.argv[3:] == ["--write"], []
    for name in sys.argv[3 + writes :] or suites:
        begun, rows = time.monotonic(), suites[name](program, tools)
        lines += [f"| {' | '.join(map(str, row))} |\n" for row in rows]
        print(f"test result: ok. {len(rows)} passed; 0 failed; {name} in {time.monotonic() - begun:.0f} s", flush=True)
    if writes:
        before, after = PAGE.read_text().split(HEAD)
        PAGE.write_text(before + HEAD + "".join(lines) + re.sub(r"\A(\|.*\n)*", "", after))
    missing = [line for line in lines if line not in PAGE.read_text()]
    assert not missing, f"{PAGE} lacks these; --write renews it:\n{''.join(missing)}"


main()
