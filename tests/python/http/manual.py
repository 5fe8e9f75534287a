"""Runs the examples of docs/reference/http.md in one shell, and compares what each prints with the page."""

import os
import pathlib
import re
from collections.abc import Iterator

from masters import secured
from members import run
from programs import DOCS


def suite(program: pathlib.Path, tools: pathlib.Path) -> Iterator[str]:
    blocks = re.findall(r"```console\n(.*?)```", (DOCS / "reference/http.md").read_text(), re.DOTALL)
    examples = [example.split("\n", 1) for example in re.split(r"(?m)^\$ ", "".join(blocks))[1:]]
    assert examples
    with secured(program, 1) as cluster:
        cluster.start_agent()
        (cluster.place / "quorate").symlink_to(program)
        script = "".join(f"{command}\nprintf '\\0'\n" for command, _ in examples).replace("127.0.0.1:7701", cluster.endpoints)
        shell = ("env", "-i", "-C", cluster.place, f"PATH={cluster.place}:{tools}/http-clients/bin:{os.environ['PATH']}")
        login = ("QUORATE_CACERT=certs/ca.pem", "QUORATE_CERT=certs/root.pem", "QUORATE_KEY=certs/root-key.pem")
        printed = run(*shell, *login, f"QUORATE_ENDPOINTS={cluster.endpoints}", "bash", "-euo", "pipefail", stdin=script).stdout
        for (command, expected), found in zip(examples, printed.split("\0")[:-1], strict=True):
            assert found == expected, f"{command}\nprints {found!r}, but the page has {expected!r}"
        yield f"{len(examples)} commands print what the page says"

        grpcurl = (*shell, "grpcurl", "-cacert", "certs/ca.pem")
        described = run(*grpcurl, "-cert", "certs/root.pem", "-key", "certs/root-key.pem", cluster.endpoints, "describe").stdout
        services = set(re.findall(r"(?m)^(\S+) is a service", described))
        assert {"quorate.v1.Jobs", "etcdserverpb.KV"} <= services and "quorate.v1.Peer" not in services, services
        assert "Unauthenticated" in run(*grpcurl, cluster.endpoints, "list", check=False).stderr
        yield f"reflection describes {len(services)} services, and only after a login"
