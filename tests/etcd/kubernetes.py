"""Kubernetes' API server on three members, one of which is killed."""

import json
import pathlib
import re

from members import PATIENT, PORTS, Cluster, Row, Running, run, wait_until


def suite(program: pathlib.Path, tools: pathlib.Path) -> list[Row]:
    programs = tools / "kubernetes/bin"
    if not programs.exists():
        print("Kubernetes is not tried: tests/etcd/fetch gets it only where there is micromamba")
        return []
    with Cluster(program, 3, *PATIENT) as cluster:
        port, key, tokens = next(PORTS), cluster.place / "key.pem", cluster.place / "tokens"
        run("openssl", "genrsa", "-out", key)
        tokens.write_text("test,admin,1,system:masters\n")
        flags = (
            f"--etcd-servers={cluster.urls()} --etcd-compaction-interval=3s --event-ttl=2s --bind-address=127.0.0.1 --secure-port={port} "
            f"--advertise-address=127.0.0.1 --endpoint-reconciler-type=none --cert-dir={cluster.place} --token-auth-file={tokens} --authorization-mode=RBAC "
            f"--service-account-issuer=test --service-account-key-file={key} --service-account-signing-key-file={key}"
        )
        base = (programs / "kubectl", "--kubeconfig=/dev/null", f"--cache-dir={cluster.place}", f"--server=https://127.0.0.1:{port}")
        ctl = (*base, "--insecure-skip-tls-verify", "--token=test")

        def kubectl(line: str, given: object = None) -> str:
            done = run(*ctl, *line.split(), stdin=json.dumps(given), check=False)
            return done.stdout + done.stderr

        def thing(kind: str, name: str, **more: object) -> object:
            return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "namespace": "test"}, **more}

        with Running(programs / "kube-apiserver", *flags.split()) as server:
            server.says("Serving securely")
            wait_until("a ready API server", lambda: kubectl("get --raw /readyz") == "ok")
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
            with Running(*ctl, *"-n test get configmaps --watch --output-watch-events".split()) as watch:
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
            assert all(checks), f"{checks}\n{server.output()[-3000:]}"
    calls = "start, create, paged and cached lists, conflict, delete, watch, expiry, compaction; the leader is killed"
    return [Row("`kube-apiserver`", "1.34", calls, len(checks), "")]
