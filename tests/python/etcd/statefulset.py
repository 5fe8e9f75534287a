"""The manifests of docs/deploy/kubernetes on Kubernetes' real API server and controllers, used as docs/operations/kubernetes.md says."""

import json
import pathlib
from collections.abc import Iterable
from typing import Any

from cluster import EtcdCluster
from kubelet import CORE, HOST, Kubelet, network
from kubernetes import ApiServer, api_server
from members import PATIENT, Running, run
from programs import DOCS

MANIFESTS = DOCS / "deploy/kubernetes"
SERVICE = "quorate-client.test.svc"
APPLY = ("apply", "--server-side", "--validate=strict", "--warnings-as-errors", "-f")
CONTROLLERS = ("--controllers=statefulset,endpointslice,disruption,pvc-protection", "--leader-elect=false", "--secure-port=0")


def install(program: pathlib.Path, server: ApiServer, certs: pathlib.Path) -> None:
    labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
    assert "created" in server.kubectl("create -f -", {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "test", "labels": labels}})
    run(program, "certs", "create", certs, "--hosts", f"{SERVICE},*.quorate.test.svc")
    run(*server.ctl, "create", "secret", "generic", "quorate-tls", *(f"--from-file={certs}/{it}.pem" for it in ("ca", "master", "master-key")))
    run(*server.ctl, *APPLY, MANIFESTS)


def wrong_manifests_are_refused(server: ApiServer) -> None:
    """Otherwise it would mean nothing that the right ones are accepted."""
    text = (MANIFESTS / "statefulset.yaml").read_text()
    for right, wrong, why in (("readinessProbe", "readynessProbe", "not declared in schema"), ("drop: [ALL]", "drop: []", "PodSecurity")):
        done = run(*server.ctl, *APPLY, "-", "--dry-run=server", stdin=text.replace(right, wrong), check=False)
        assert done.returncode and why in done.stderr, done


def the_account_reads_only_its_scale(server: ApiServer) -> None:
    asked = ("get sts/quorate --subresource=scale", "patch sts/quorate --subresource=scale", "get sts/other --subresource=scale", "get secrets")
    answers = [server.kubectl(f"auth can-i --as=system:serviceaccount:test:quorate {it}").strip() for it in asked]
    assert answers == ["yes", "no", "no", "no"], answers


class Masters:
    def __init__(self, kubelet: Kubelet, certs: pathlib.Path) -> None:
        self.kubelet = kubelet
        self.flags = (f"--endpoints={SERVICE}:7701", f"--cacert={certs}/ca.pem", f"--cert={certs}/root.pem", f"--key={certs}/root-key.pem")

    def quorate(self, line: str) -> str:
        return self.kubelet.client(*self.flags, *line.split())

    def kubectl(self, line: str) -> None:
        run(*self.kubelet.server.ctl, *line.split())

    def members(self) -> Any:
        return json.loads(self.quorate("-o json member list"))["members"]

    def directories(self) -> list[str]:
        return [it["storage"] for it in self.members()]

    def settle(self, replicas: int, gone: Iterable[object] = ()) -> None:
        """Waits until so many pods are ready, and the clients' Service leads to them."""
        pods = self.kubelet.pods.values()

        def settled() -> bool:
            ready = {pod.address for pod in pods if pod.ready and pod not in gone}
            return len(pods) == len(ready) == replicas and self.kubelet.addresses(SERVICE) == ready

        self.kubelet.run_until(f"{replicas} ready pods", settled)
        assert all(pod.probe("liveness") for pod in pods)

    def scale(self, replicas: int) -> None:
        self.kubectl(f"scale statefulset quorate --replicas={replicas}")
        self.settle(replicas)
        if replicas:
            self.check(replicas)

    def check(self, replicas: int) -> None:
        members = self.members()
        assert [(it["id"], it["peer_address"]) for it in members] == [(it + 1, f"quorate-{it}.quorate.test.svc:7702") for it in range(replicas)], members
        assert all(it["part"] == "voter" for it in members), members
        assert self.quorate("kv get first") == "kept"
        self.quorate(f"kv put replicas {replicas}")


def three_pods_found_a_cluster(masters: Masters) -> None:
    masters.settle(3)
    # With logins on from here: the masters must change their members without being a user.
    for line in ("user add root --no-password --role root", "auth enable", "kv put first kept"):
        masters.quorate(line)
    masters.check(3)


def scaling_adds_and_removes_members(masters: Masters) -> None:
    masters.scale(5)
    masters.scale(3)


def removed_pods_return_with_their_old_volumes(masters: Masters) -> None:
    # The hardest way down: the leader is among the two that go, and the one that stays is no majority.
    masters.quorate("member transfer-leader 3")
    masters.scale(1)
    masters.scale(3)
    assert len(list(masters.kubelet.place.glob("*/data.removed-*"))) == 2


def a_killed_pod_returns_at_a_new_address(masters: Masters) -> None:
    before = masters.directories()
    pod = masters.kubelet.pod(next(f"quorate-{it['id'] - 1}" for it in masters.members() if it["is_leader"]))
    pod.running.kill()
    masters.kubectl(f"delete pod {pod.name} --wait=false")
    masters.settle(3, [pod])
    assert masters.kubelet.pod(pod.name).address != pod.address and masters.directories() == before


def only_one_pod_is_evicted_at_a_time(masters: Masters) -> None:
    kubelet, budget = masters.kubelet, "/apis/policy/v1/namespaces/test/poddisruptionbudgets/quorate"
    kubelet.run_until("a budget for one pod", lambda: kubelet.api(budget)["status"]["disruptionsAllowed"] == 1)
    for name, answer in (("quorate-0", "Success"), ("quorate-1", "disruption budget")):
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        said = kubelet.server.kubectl(f"create --raw {CORE}/pods/{name}/eviction -f -", eviction)
        assert answer in said, said
    masters.settle(3, [kubelet.pod("quorate-0")])


def a_rolling_update_keeps_the_members(masters: Masters) -> None:
    before = masters.directories()
    masters.kubectl("rollout restart statefulset quorate")
    masters.settle(3, list(masters.kubelet.pods.values()))
    assert masters.directories() == before


def a_lost_volume_is_replaced(masters: Masters) -> None:
    kubelet, before = masters.kubelet, masters.directories()
    masters.kubectl("delete --wait=false pvc/data-quorate-0 pod/quorate-0")
    advice = "run `quorate member replace 1`"
    kubelet.run_until(advice, lambda: any(advice in pod.running.output() for pod in kubelet.pods.values()))
    masters.quorate("member replace 1")
    masters.settle(3)
    assert [old == new for old, new in zip(before, masters.directories())] == [False, True, True]


def no_replicas_is_a_pause(masters: Masters) -> None:
    before = masters.directories()
    masters.scale(0)
    masters.scale(3)
    assert masters.directories() == before


def a_removed_pod_returns_before_there_is_a_leader(masters: Masters) -> None:
    """At its start nobody can tell it that its directory was given up."""
    for replicas in (2, 0, 3):
        masters.scale(replicas)


STEPS = (
    three_pods_found_a_cluster,
    scaling_adds_and_removes_members,
    removed_pods_return_with_their_old_volumes,
    a_killed_pod_returns_at_a_new_address,
    only_one_pod_is_evicted_at_a_time,
    a_rolling_update_keeps_the_members,
    a_lost_volume_is_replaced,
    no_replicas_is_a_pause,
    a_removed_pod_returns_before_there_is_a_leader,
)


def suite(program: pathlib.Path, tools: pathlib.Path) -> None:
    programs = tools / "kubernetes/bin"
    with (
        network(),
        EtcdCluster(program, 1, *PATIENT) as store,
        api_server(programs, store, HOST) as server,
        Running(programs / "kube-controller-manager", f"--kubeconfig={server.config}", *CONTROLLERS),
        Kubelet(program, server, store.place) as kubelet,
    ):
        install(program, server, store.place / "certs")
        wrong_manifests_are_refused(server)
        the_account_reads_only_its_scale(server)
        masters = Masters(kubelet, store.place / "certs")
        for step in STEPS:
            step(masters)
