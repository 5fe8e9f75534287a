"""Takes the etcd of a Kubernetes control plane, as kubeadm sets it up, to Quorate and back."""

import json
import re

import pytest
from cluster import EtcdCluster
from kubernetes import api_server, thing
from members import READY, SOON, run, wait_until
from programs import PROGRAM, TOOLS
from swapping import RELEASES

KUBERNETES = TOOLS / "kubernetes/bin"
# Debian's etcd 3.4 lacks flags that kubeadm gives.
ETCD = RELEASES[-1]


class ControlPlane(EtcdCluster):
    def urls(self):
        return "https://127.0.0.1:2379"


def kubeadm_flags(place):
    """Lets kubeadm make the certificates and the manifest of etcd, and returns the flags in that."""
    configuration = [
        {
            "kind": "InitConfiguration",
            "localAPIEndpoint": {"advertiseAddress": "10.0.0.1"},
            "nodeRegistration": {"name": "one", "criSocket": "unix:///none"},
        },
        {
            "kind": "ClusterConfiguration",
            "kubernetesVersion": "1.34.0",
            "certificatesDir": f"{place}/pki",
            "etcd": {"local": {"dataDir": f"{place}/data"}},
        },
    ]
    file = place / "kubeadm.yml"
    file.write_text("\n---\n".join(json.dumps({"apiVersion": "kubeadm.k8s.io/v1beta4", **it}) for it in configuration))

    for certificate in ("etcd-ca", "etcd-server", "etcd-peer", "apiserver-etcd-client"):
        run(KUBERNETES / "kubeadm", "init", "phase", "certs", certificate, "--config", file)
    dry_run = (
        "env",
        f"KUBEADM_INIT_DRYRUN_DIR={place}",
        KUBERNETES / "kubeadm",
        "init",
        "phase",
        "etcd",
        "local",
        "--dry-run",
    )
    run(*dry_run, "--config", file)

    manifest = next(place.glob("**/etcd.yaml")).read_text()
    return re.findall(r"^    - (--.*)$", manifest, re.MULTILINE)


@pytest.mark.stage("kubernetes")
def test_objects_and_their_versions_are_the_same_on_quorate_and_back_on_etcd():
    run("ip", "address", "add", "10.0.0.1/32", "dev", "lo")
    with ControlPlane(PROGRAM, 0) as cluster:
        flags = kubeadm_flags(cluster.place)
        pki = cluster.place / "pki"
        files = (pki / "etcd/ca.crt", pki / "apiserver-etcd-client.crt", pki / "apiserver-etcd-client.key")

        # The names that two flags had before etcd 3.6.
        older = {
            "--feature-gates=InitialCorruptCheck=": "--experimental-initial-corrupt-check=",
            "--watch-": "--experimental-watch-",
        }
        etcd_flags = [re.sub("|".join(older), lambda found: older[found[0]], flag) for flag in flags]

        def start(*words):
            running = cluster.spawn(*words)
            running.says(READY)
            return running

        def stop(running):
            running.process.terminate()
            running.process.wait(SOON)

        store = start(ETCD / "etcd", *etcd_flags)
        tls = [f"--etcd-{name}={file}" for name, file in zip(("cafile", "certfile", "keyfile"), files, strict=True)]
        with api_server(KUBERNETES, cluster, "127.0.0.1", "--watch-cache=false", *tls) as server:

            def objects():
                listed = server.kubectl("get namespaces,configmaps,clusterroles,services -A -o json")
                return listed.startswith("{") and json.loads(listed)["items"]

            server.kubectl("create namespace test")
            assert "created" in server.kubectl("create -f -", thing("ConfigMap", "on-etcd"))
            wait_until(
                "the API server's own service",
                lambda: "ClusterIP" in server.kubectl("-n default get service kubernetes"),
            )
            before = objects()
            watch = cluster.spawn(*server.ctl, "--namespace=test", "get", "configmaps", "--watch")
            watch.says("on-etcd")

            stop(store)
            store = start(cluster.program, *flags)
            assert wait_until("the objects on Quorate", objects) == before
            assert "created" in server.kubectl("create -f -", thing("ConfigMap", "on-quorate"))
            watch.says("on-quorate")
            later = objects()

            backup = cluster.place / "backup.db"
            tls = [f"--{name}={file}" for name, file in zip(("cacert", "cert", "key"), files, strict=True)]
            run(ETCD / "etcdctl", "--endpoints", cluster.urls(), *tls, "snapshot", "save", backup)
            stop(store)
            (cluster.place / "data").rename(cluster.place / "of-quorate")
            own = [flag for flag in flags if flag.startswith(("--name=", "--data-dir=", "--initial-"))]
            run(ETCD / "etcdutl", "snapshot", "restore", backup, *own)

            start(ETCD / "etcd", *etcd_flags)
            assert wait_until("the objects back on etcd", objects) == later
            assert "created" in server.kubectl("create -f -", thing("ConfigMap", "back-on-etcd"))
