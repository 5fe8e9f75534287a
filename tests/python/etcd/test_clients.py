"""Runs etcd's real clients against Quorate, and holds the table of docs/reference/etcd-compatibility.md against what they did."""

import os
import pathlib
import re

import etcdctl
import gateway
import kubernetes
import operations
import pytest
import statefulset
import users
from cluster import EtcdCluster
from members import PATIENT, READY, Row, Running, run
from programs import DOCS, PROGRAM, TOOLS

PAGE = DOCS / "reference/etcd-compatibility.md"
HEAD = "| Client | Version | Operations | Checks passed | Unsupported |\n|---|---|---|---|---|\n"
ETCDCTLS = {"3.4": TOOLS / "etcd/usr/bin/etcdctl", "3.5": etcdctl.distro("etcdctl")}


def crate(program: pathlib.Path, tools: pathlib.Path) -> list[Row]:
    """Its tests know only etcd's default address. The one that needs hosts of their own is left out."""
    results: list[tuple[str, str]] = []
    with EtcdCluster(program, 0) as empty, Running(program, "etcd", "--data-dir", empty.place / "data", "--auth-token-ttl", 2) as etcd:
        etcd.says(READY)
        run(program, "--endpoints", "127.0.0.1:2379", "user", "add", "root", "--role", "root", stdin="rootpwd")
        for tests in ("client", "namespace"):
            said = run(tools / "etcd-client" / tests, "--include-ignored", "--skip", "test_cluster", "--test-threads=1", seconds=300).stdout
            results += re.findall(r"^test test_(\w+) \.\.\. (\w+)", said, re.MULTILINE)
    passed = sum(result == "ok" for _, result in results)
    return [Row("crate `etcd-client`", "0.21.1", "its own test suite, except `test_cluster`", passed, "")]


# Each client in the first column of the table, with the suite that makes its rows.
SUITES = {
    "crate `etcd-client`": crate,
    "`etcdctl`": etcdctl.suite,
    "`etcdctl` over TLS": users.suite,
    "Python's `etcd3gw`": gateway.suite,
    "JSON over HTTP": gateway.suite,
    "an operator": operations.suite,
    "`kube-apiserver`": kubernetes.suite,
}


def table():
    """The rows of the page, each as its client and its line."""
    lines = PAGE.read_text().split(HEAD)[1].split("\n\n")[0].splitlines()
    return [(line.split("|")[1].strip(), line) for line in lines]


def holds_its_rows(suite, version=None):
    """The suites of etcdctl run one version of it, and make only the row of that version."""
    found = [f"| {' | '.join(map(str, row))} |" for row in suite(PROGRAM, ETCDCTLS[version] if version else TOOLS)]

    def stated():
        return [line for client, line in table() if SUITES[client] is suite and (not version or f"| {version} |" in line)]

    assert found and stated()
    if os.environ.get("ETCD_TABLE") == "--write":
        PAGE.write_text(PAGE.read_text().replace("\n".join(stated()), "\n".join(found)))
    assert stated() == found, "ETCD_TABLE=--write renews the table"


def test_each_row_of_the_table_has_a_suite():
    assert {client for client, _ in table()} == set(SUITES)
    for name in ("`etcdctl`", "`etcdctl` over TLS"):
        assert [line.split("|")[2].strip() for client, line in table() if client == name] == list(ETCDCTLS)


@pytest.mark.parametrize(
    "suite",
    [*(pytest.param(suite, marks=pytest.mark.stage("extended")) for suite in (crate, gateway.suite)), operations.suite],
    ids=["crate", "gateway", "operations"],
)
def test_a_client_does_what_the_table_says(suite):
    holds_its_rows(suite)


@pytest.mark.parametrize("version", [pytest.param("3.4", marks=pytest.mark.stage("extended")), "3.5"])
@pytest.mark.parametrize("suite", [etcdctl.suite, users.suite], ids=["plain", "users"])
def test_etcdctl_does_what_the_table_says(suite, version):
    holds_its_rows(suite, version)


def test_the_gateway_passes_its_suite_with_the_first_fifth_of_the_random_calls():
    gateway.suite(PROGRAM, TOOLS, gateway.CALLS // 5)


@pytest.mark.stage("extended")
def test_idle_and_deaf_watchers_hold_up_nobody():
    with EtcdCluster(PROGRAM, 3, *PATIENT) as cluster:
        gateway.idle_and_deaf_watchers(cluster.follower())


@pytest.mark.stage("kubernetes")
def test_the_api_server_does_what_the_table_says():
    holds_its_rows(kubernetes.suite)


@pytest.mark.stage("kubernetes")
def test_masters_follow_their_stateful_set():
    statefulset.suite(PROGRAM, TOOLS)
