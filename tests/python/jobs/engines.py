"""Podman and docker with storage of their own, and a registry on loopback with an image of busybox."""

import contextlib
import gzip
import hashlib
import http.server
import io
import json
import os
import pathlib
import platform
import shutil
import tarfile
import threading

from cluster import Cluster
from members import run, wait_until

# Relative, so that runc makes the groups of containers at the test's own.
CGROUP = "quorate-test"
MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
INDEX = "application/vnd.docker.distribution.manifest.list.v2+json"

# What the executor finds as the engine. It notes each call, and waits while there is a file `hold-VERB` or `hold-all`.
WRAPPER = """#!/bin/sh
verb=$1; shift
{{ echo "$verb $*"; env; }} >>{place}/calls
while [ -e {place}/hold-$verb ] || [ -e {place}/hold-all ]; do touch {place}/held-$verb; sleep 0.05; done
[ -e {place}/fail-$verb ] && cat {place}/fail-$verb >&2 && exit 125
[ $verb = create -o $verb = run ] && set -- {flags} "$@"
exec {program} $verb "$@"
"""
# The default limits of podman are higher than some test machines allow.
CREATE_FLAGS = f"--cgroup-parent={CGROUP} --ulimit=nofile=1024 --ulimit=nproc=4096"
PODMAN_SETTINGS = """
[network]
network_backend = "netavark"
network_config_dir = "{place}/networks"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
"""


def digest(content):
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def busybox_layer():
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as layer:
        layer.add("/usr/bin", "bin", recursive=False)
        layer.add(shutil.which("busybox"), "bin/busybox")
        for name in sorted(set(run("busybox", "--list").stdout.split()) - {"busybox"}):
            link = tarfile.TarInfo(f"bin/{name}")
            link.type = tarfile.SYMTYPE
            link.linkname = "busybox"
            layer.addfile(link)
    return content.getvalue()


class Registry(http.server.ThreadingHTTPServer):
    """Answers for the tag `slow` only while `gate` is open."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), RegistryHandler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.layer = busybox_layer()
        self.contents = {"": b"{}"}
        self.gate = threading.Event()
        self.is_waited_for = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        """Engines try TLS first, and tests kill their pulls."""

    def blob(self, kind, content):
        self.contents[digest(content)] = content
        return {"mediaType": f"application/vnd.docker.{kind}", "size": len(content), "digest": digest(content)}

    def publish(self, tag, **settings):
        """Makes an image whose user is not root, and returns its name."""
        config = {
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
            "os": "linux",
            "config": {"User": "1234", "Env": ["PATH=/bin"], **settings},
            "rootfs": {"type": "layers", "diff_ids": [digest(self.layer)]},
        }
        manifest = {
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": self.blob("container.image.v1+json", json.dumps(config).encode()),
            "layers": [self.blob("image.rootfs.diff.tar.gzip", gzip.compress(self.layer, 1, mtime=0))],
        }

        content = json.dumps(manifest).encode()
        self.contents |= {tag: content, digest(content): content}
        return f"{self.address}/box:{tag}"

    def publish_for_all(self, tag, revision):
        """Makes a multi-architecture image, and returns its index's digest. Only the index depends on `revision`."""
        own = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
        self.publish(tag, Labels={"for": "all"})
        members = [
            self.blob("distribution.manifest.v2+json", content) | {"platform": {"architecture": name, "os": "linux"}}
            for name, content in ((own, self.contents[tag]), ("riscv64", f'{{"revision": {revision}}}'.encode()))
        ]

        content = json.dumps({"schemaVersion": 2, "mediaType": INDEX, "manifests": members}).encode()
        self.contents |= {tag: content, digest(content): content}
        return digest(content)


class RegistryHandler(http.server.BaseHTTPRequestHandler):
    def handle(self):
        if self.rfile.peek(1)[:1].isalpha():
            super().handle()
        else:
            self.wfile.write(b"HTTP/1.0 400 No TLS\r\n\r\n")

    def do_GET(self):
        name = self.path.rpartition("/")[2]
        if name == "slow":
            self.server.is_waited_for.set()
            self.server.gate.wait()

        unknown = b'{"errors": [{"code": "MANIFEST_UNKNOWN", "message": "manifest unknown"}]}'
        content = self.server.contents.get(name, unknown)
        self.send_response(404 if content is unknown else 200)
        kind = INDEX if INDEX.encode() in content[:200] else MANIFEST
        self.send_header("Content-Type", "application/json" if content is unknown else kind)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *_):
        pass


class Engine(Cluster):
    """Calling it runs the real program. `environment` makes an executor find the wrapper."""

    def __init__(self, name):
        super().__init__(0)
        self.name = name
        self.registry = self.enter_context(Registry())
        self.image = self.registry.publish("1")

        # The tests have their own mounts. These hide the sockets, locks and caches of the machine's engines.
        for shared in filter(os.path.isdir, ("/run", "/dev/shm", "/var/lib/containers", "/etc/docker")):
            run("mount", "-t", "tmpfs", "tmpfs", shared)
            self.callback(run, "umount", "--lazy", shared)

        self.program = self.start_docker() if name == "docker" else self.set_up_podman()
        wrapper = self.write(name, WRAPPER.format(place=self.place, flags=CREATE_FLAGS, program=self.program))
        wrapper.chmod(0o755)
        self.environment = (f"PATH={self.place}:{os.environ['PATH']}",)

    def write(self, name, text=""):
        (self.place / name).write_text(text)
        return self.place / name

    def set_up_podman(self):
        settings = self.write("containers.conf", PODMAN_SETTINGS.format(place=self.place))
        insecure = f'[[registry]]\nlocation = "{self.registry.address}"\ninsecure = true'
        variables = f"CONTAINERS_CONF={settings} CONTAINERS_REGISTRIES_CONF={self.write('registries.conf', insecure)}"
        return f"env {variables} {shutil.which('podman')} --root {self.place}/storage"

    def start_docker(self):
        socket = f"unix://{self.place}/socket"
        flags = ["--host", socket, "--data-root", self.place / "storage", "--exec-opt", "native.cgroupdriver=cgroupfs"]
        self.daemon = self.spawn("dockerd", *flags)
        self.callback(self.daemon.process.wait)
        self.callback(self.daemon.process.terminate)

        self.daemon.says("API listen on")
        return f"env DOCKER_HOST={socket} DOCKER_CONFIG={self.place}/client {shutil.which('docker')}"

    def __call__(self, *words, check=True):
        return run(*self.program.split(), *words, check=check)

    def containers(self):
        return self("ps", "--all", "--format={{.Names}}").stdout.split()

    def until_empty(self):
        wait_until("no container is left", lambda: not self.containers())

    @contextlib.contextmanager
    def marked(self, name, text=""):
        """Has one of the wrapper's files for a while."""
        for held in self.place.glob("held-*"):
            held.unlink()

        mark = self.write(name, text)
        try:
            yield
        finally:
            mark.unlink()

    def until_held(self, verb):
        wait_until(f"the executor calls `{verb}`", (self.place / f"held-{verb}").exists)


def processes(*words):
    """The ids of the test's processes whose command lines begin with these words."""
    found = []
    for path in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if path.read_bytes().startswith("\0".join(words).encode()):
                found.append(int(path.parent.name))
    return found
