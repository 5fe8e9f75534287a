"""Stands in for the scheduler, the kubelet and the DNS of Kubernetes: runs the pods that its real controllers ask for.

A pod has its own network, a new address, its user, and a read-only root with its volumes. Unlike a kubelet, this restarts a master only
if it asks for that: any other end fails the test.
"""

from __future__ import annotations

import base64
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import re
import shlex
import signal
import ssl
import time
from collections.abc import Callable, Iterator
from typing import Any

from kubernetes import TOKEN, ApiServer
from members import SOON, Running, run

BRIDGE, NETWORK, NODE = "pods", "192.0.2", "node"
HOST = f"{NETWORK}.1"
CORE = "/api/v1/namespaces/test"
# Between two rounds over the pods, in seconds; the periods of the probes would make the test slow.
PERIOD = 0.1


@contextlib.contextmanager
def network() -> Iterator[None]:
    # Without an address of its own, a bridge changes it when pods come and go.
    run("ip", "link", "add", "name", BRIDGE, "address", "02:00:00:00:00:01", "up", "type", "bridge")
    try:
        run("ip", "address", "add", f"{HOST}/24", "dev", BRIDGE)
        yield
    finally:
        run("ip", "link", "delete", BRIDGE)


class Pod:
    def __init__(self, name: str, container: Any, address: str, running: Running) -> None:
        self.name, self.container, self.address, self.running = name, container, address, running
        self.ready: bool | None = None
        self.deadline: float | None = None

    def probe(self, kind: str) -> bool:
        probe = self.container[f"{kind}Probe"]
        port = next(it["containerPort"] for it in self.container["ports"] if it["name"] == probe["httpGet"]["port"])
        with contextlib.closing(http.client.HTTPConnection(self.address, port, timeout=probe["timeoutSeconds"])) as connection:
            try:
                connection.request("GET", probe["httpGet"]["path"])
                return connection.getresponse().status == 200
            except OSError:
                return False


class Kubelet:
    def __init__(self, program: pathlib.Path, server: ApiServer, place: pathlib.Path) -> None:
        self.program, self.server, self.place = program, server, place
        self.connection = http.client.HTTPSConnection(HOST, server.port, timeout=SOON, context=ssl.create_default_context(cafile=server.certificate))
        self.numbers = itertools.count(2)
        # By uid: a pod that returns has the old name.
        self.pods: dict[str, Pod] = {}
        self.ended: list[Pod] = []
        (place / "dns").mkdir()
        self.api("/api/v1/nodes", "POST", {"metadata": {"name": NODE}})

    def api(self, path: str, method: str = "GET", body: object = None) -> Any:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        self.connection.request(method, path, None if body is None else json.dumps(body), {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind})
        response = self.connection.getresponse()
        answer = json.load(response)
        assert response.status < 300, f"{method} {path}: {answer}"
        return answer

    def volume(self, volume: Any, spec: Any, place: pathlib.Path) -> pathlib.Path:
        """It belongs to root: only `fsGroup` lets the pod use it."""
        files, mode = {}, 0o640
        if "persistentVolumeClaim" in volume:
            place = self.place / self.api(f"{CORE}/persistentvolumeclaims/{volume['persistentVolumeClaim']['claimName']}")["metadata"]["uid"]
        elif "secret" in volume:
            files = {name: base64.b64decode(it).decode() for name, it in self.api(f"{CORE}/secrets/{volume['secret']['secretName']}")["data"].items()}
            mode = volume["secret"]["defaultMode"]
        else:
            token = self.api(f"{CORE}/serviceaccounts/{spec['serviceAccountName']}/token", "POST", {})["status"]["token"]
            files = {"token": token, "namespace": "test", "ca.crt": self.server.certificate.read_text()}
        place.mkdir(exist_ok=True)
        os.chown(place, 0, spec["securityContext"]["fsGroup"])
        place.chmod(0o2770)
        for name, text in files.items():
            (place / name).write_text(text)
            (place / name).chmod(mode)
        return place

    def image(self, root: pathlib.Path, mounts: list[tuple[object, str, bool]]) -> list[str]:
        """Shell lines that make `root` the files of a container. A mount is its source, its place, and whether it is read-only."""
        libraries = [(it, it, True) for it in ("/usr", "/lib", "/lib64") if os.path.exists(it)]
        mounts = [(root, "", True), *libraries, (self.place / "dns", "/dns", True), *mounts]
        for path in ("/etc", "/proc", "/dev", *(path for _, path, _ in mounts)):
            os.makedirs(f"{root}{path}", exist_ok=True)
        (root / "etc/hosts").symlink_to("/dns/hosts")
        (root / "etc/nsswitch.conf").write_text("hosts: files\n")
        for file in ("quorate", "dev/null", "dev/urandom"):
            (root / file).touch()
        mounts += [(self.program, "/quorate", True), *((it, it, False) for it in ("/proc", "/dev/null", "/dev/urandom"))]
        return [shlex.join(["mount", "-o", "bind,ro" if fixed else "bind", str(source), f"{root}{path}"]) for source, path, fixed in mounts]

    def start(self, pod: Any) -> Pod:
        spec, name, number = pod["spec"], pod["metadata"]["name"], next(self.numbers)
        if "nodeName" not in spec:
            self.api(f"{CORE}/pods/{name}/binding", "POST", {"metadata": {"name": name}, "target": {"name": NODE}})
        (container,), user, root = spec["containers"], spec["securityContext"], self.place / f"root-{number}"
        volumes = {it["name"]: self.volume(it, spec, self.place / f"{it['name']}-{number}") for it in spec["volumes"]}
        variables = {"KUBERNETES_SERVICE_HOST": HOST, "KUBERNETES_SERVICE_PORT": str(self.server.port)}
        for it in container["env"]:
            variables[it["name"]] = it.get("value") or pod["metadata"][it["valueFrom"]["fieldRef"]["fieldPath"].removeprefix("metadata.")]
        args = [re.sub(r"\$\((\w+)\)", lambda found: variables[str(found[1])], it) for it in container["args"]]
        enter = ["chroot", f"--userspec={user['runAsUser']}:{user['runAsGroup']}", f"--groups={user['fsGroup']}", str(root)]
        lines = [
            f"ip link add name eth0 up type veth peer name pod{number} netns {os.getpid()}",
            f"ip address add {NETWORK}.{number}/24 dev eth0",
            "ip link set lo up",
            *self.image(root, [(volumes[it["name"]], it["mountPath"], "readOnly" in it) for it in container["volumeMounts"]]),
            f"nsenter --target {os.getpid()} --net ip link set pod{number} master {BRIDGE} up",
            "echo the pod is set up",
            shlex.join(["exec", *enter, "env", "-i", *map("=".join, variables.items()), "/quorate", *args]),
        ]
        running = Running("unshare", "--net", "--mount", "sh", "-ec", "\n".join(lines))
        running.says("the pod is set up")
        return Pod(name, container, f"{NETWORK}.{number}", running)

    def sync(self, wanted: Any) -> None:
        about = wanted["metadata"]
        if about["uid"] not in self.pods:
            # As the scheduler does, it waits until a deleted claim was made anew.
            claims = {it["metadata"]["name"] for it in self.api(f"{CORE}/persistentvolumeclaims")["items"] if "deletionTimestamp" not in it["metadata"]}
            if any(it["persistentVolumeClaim"]["claimName"] not in claims for it in wanted["spec"]["volumes"] if "persistentVolumeClaim" in it):
                return
            self.pods[about["uid"]] = self.start(wanted)
        pod, path = self.pods[about["uid"]], f"{CORE}/pods/{about['name']}"
        if "deletionTimestamp" in about and pod.deadline is None:
            pod.deadline = time.monotonic() + about["deletionGracePeriodSeconds"]
            pod.running.process.terminate()
        code = pod.running.process.poll()
        if code == 0 and not pod.deadline and "it stops, to start" in pod.running.output():
            self.pods[about["uid"]] = self.start(wanted)
        elif code is not None:
            assert pod.deadline and code in (0, -signal.SIGKILL), f"{pod.name} ended with {code}"
            self.api(path, "DELETE", {"gracePeriodSeconds": 0})
            self.ended.append(self.pods.pop(about["uid"]))
        elif pod.deadline:
            assert time.monotonic() < pod.deadline, f"{pod.name} outlives its grace period"
        elif (ready := pod.probe("startup") and pod.probe("readiness")) != pod.ready:
            pod.ready = ready
            status = {"phase": "Running", "podIP": pod.address, "podIPs": [{"ip": pod.address}], "conditions": [{"type": "Ready", "status": str(ready)}]}
            self.api(f"{path}/status", "PATCH", {"status": status})

    def publish_names(self) -> None:
        """From the endpoints of the Services, so a wrong selector leaves a pod without a name."""
        lines = []
        for part in self.api("/apis/discovery.k8s.io/v1/namespaces/test/endpointslices")["items"]:
            service = f"{part['metadata']['labels']['kubernetes.io/service-name']}.test.svc"
            for it in part["endpoints"] or []:
                if it["conditions"]["ready"]:
                    lines.append(f"{it['addresses'][0]} {it['hostname'] + '.' if 'hostname' in it else ''}{service}\n")
        (self.place / "dns/new").write_text("".join(lines))
        (self.place / "dns/new").rename(self.place / "dns/hosts")

    def addresses(self, name: str) -> set[str]:
        return {line.split()[0] for line in (self.place / "dns/hosts").read_text().splitlines() if line.endswith(f" {name}")}

    def run_until(self, what: str, look: Callable[[], object]) -> None:
        end = time.monotonic() + SOON
        while True:
            for wanted in self.api(f"{CORE}/pods")["items"]:
                self.sync(wanted)
            self.publish_names()
            if look():
                return
            assert time.monotonic() < end, f"{what}: not within {SOON} s"
            time.sleep(PERIOD)

    def client(self, *words: object) -> str:
        """Runs the command line where the names of pods and Services are known."""
        return run("unshare", "--mount", "sh", "-ec", 'mount --bind "$0" /etc/hosts; exec "$@"', self.place / "dns/hosts", self.program, *words).stdout

    def pod(self, name: str) -> Pod:
        return next(pod for pod in self.pods.values() if pod.name == name)

    def __enter__(self) -> Kubelet:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        for pod in (*self.ended[-2:], *self.pods.values()):
            pod.running.kill()
            if failure:
                print(f"--- {pod.name} at {pod.address}, ready: {pod.ready}\n{pod.running.output()[-3000:]}")
