"""Kubernetes' API server on three members, one of which is killed."""

import contextlib
import json
import pathlib
import re
from collections.abc import Iterator
from typing import NamedTuple

from cluster import EtcdCluster
from members import PATIENT, PORTS, Row, Running, run, wait_until

TOKEN = "test"


class ApiServer(NamedTuple):
    running: Running
    port: int
    certificate: pathlib.Path
    config: pathlib.Path
    ctl: tuple[object, ...]

    def kubectl(self, line: str, given: object = None) -> str:
        done = run(*self.ctl, *line.split(), stdin=json.dumps(given), check=False)
        return done.stdout + done.stderr


@contextlib.contextmanager
def api_server(programs: pathlib.Path, store: EtcdCluster, host: str, *more: str) -> Iterator[ApiServer]:
    port = next(PORTS)
    key, tokens, certificate, config = (store.place / name for name in ("key.pem", "tokens", "apiserver.crt", "kubeconfig"))
    run("openssl", "genrsa", "-out", key)
    tokens.write_text(f"{TOKEN},admin,1,system:masters\n")
    parts = {
        "cluster": {"server": f"https://{host}:{port}", "certificate-authority": str(certificate)},
        "user": {"token": TOKEN},
        "context": {"cluster": "test", "user": "test", "namespace": "test"},
    }
    config.write_text(json.dumps({"current-context": "test", **{f"{kind}s": [{"name": "test", kind: it}] for kind, it in parts.items()}}))
    flags = (
        f"--etcd-servers={store.urls()} --bind-address={host} --secure-port={port} --advertise-address={host} "
        f"--endpoint-reconciler-type=none --cert-dir={store.place} --token-auth-file={tokens} --authorization-mode=RBAC "
        f"--service-account-issuer=test --service-account-key-file={key} --service-account-signing-key-file={key}"
    )
    with Running(programs / "kube-apiserver", *flags.split(), *more) as running:
        server = ApiServer(running, port, certificate, config, (programs / "kubectl", f"--kubeconfig={config}", f"--cache-dir={store.place}"))
        running.says("Serving securely")
        wait_until("a ready API server", lambda: server.kubectl("get --raw /readyz") == "ok")
        yield server


def thing(kind: str, name: str, **more: object) -> object:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "namespace": "test"}, **more}


def suite(program: pathlib.Path, tools: pathlib.Path) -> list[Row]:
    programs = tools / "kubernetes/bin"
    with EtcdCluster(program, 3, *PATIENT) as cluster, api_server(programs, cluster, "127.0.0.1", "--etcd-compaction-interval=3s", "--event-ttl=2s") as server:
        kubectl = server.kubectl
        maps = [thing("ConfigMap", f"map-{it}", data={"text": "x" * 10_000}) for it in range(30)]
        checks = [
            "created" in kubectl("create namespace test"),
            kubectl("create -f -", {"apiVersion": "v1", "kind": "List", "items": maps}).count("created") == 30,
            "AlreadyExists" in kubectl("create -f -", maps[0]),
            len(kubectl("-n test get configmaps --chunk-size 7 -o name").split()) == 30,
            "created" in kubectl("create -f -", thing("Event", "brief", involvedObject={"namespace": "test"})),
        ]
        old = json.loads(kubectl("-n test get configmap map-1 -o json"))
        version = int(old["metadata"]["resourceVersion"])
        with Running(*server.ctl, *"-n test get configmaps --watch --output-watch-events".split()) as watch:
            watch.says("map-9")
            cluster.leader().running.kill()
            leader = cluster.leader()
            checks += [
                "labeled" in kubectl("-n test label configmap map-1 a=b"),
                "Conflict" in kubectl("replace -f -", old),
                "deleted" in kubectl("-n test delete configmap map-2"),
                re.findall("MODIFIED|DELETED", watch.says("DELETED")) == ["MODIFIED", "DELETED"],
                wait_until("the end of the event", lambda: "NotFound" in kubectl("-n test get event brief")),
                wait_until("a compaction", lambda: leader.metric("etcd_debugging_mvcc_compact_revision") > version),
            ]
        # Lists come from its cache only if it learns from the watch that the cache is up to date.
        reads = re.findall(r'watch_cache_consistent_read_total\{fallback="(\w+)"[^}]*resource="configmaps"', kubectl("get --raw /metrics"))
        checks.append("false" in reads)
        assert all(checks), f"{checks}\n{server.running.output()[-3000:]}"
    calls = "start, create, paged and cached lists, conflict, delete, watch, expiry, compaction; the leader is killed"
    return [Row("`kube-apiserver`", "1.34", calls, len(checks), "")]
