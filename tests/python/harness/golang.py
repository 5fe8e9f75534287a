"""Builds programs on etcd's Go client, with the packages of Debian."""

import pathlib

from members import SOON, run
from programs import TOOLS

GO = TOOLS / "go"


def build_go(source: pathlib.Path) -> pathlib.Path:
    # Debian has the client of etcd 3.4, whose path has changed since.
    copy = GO / source.name
    copy.write_text(source.read_text().replace("etcd/client/v3", "etcd/clientv3"))

    root = next((GO / "usr/lib").glob("go-*"))
    settings = {
        "GOROOT": root,
        "GOPATH": GO / "usr/share/gocode",
        "GOCACHE": GO / "cache",
        "GO111MODULE": "off",
        "CGO_ENABLED": 0,
    }
    variables = [f"{name}={value}" for name, value in settings.items()]

    run("env", *variables, root / "bin/go", "build", "-o", GO / source.stem, copy, seconds=10 * SOON)
    return GO / source.stem
