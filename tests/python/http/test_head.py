"""A response to HEAD has the status and headers of the response to GET, and no body, on every port."""

import json
from collections.abc import Iterator

import pytest
from masters import Secured, secured
from members import run, wait_until
from programs import PROGRAM, TOOLS

CURL = (TOOLS / "http-clients/bin/curl", "--silent", "--show-error", "--noproxy", "*")

# The port, the path, and the status of GET. `anonymous` and `plain` are the client port without a certificate and
# without TLS.
REQUESTS = [
    ("client", "/", 200),
    ("client", "/health", 200),
    ("client", "/livez", 200),
    ("client", "/readyz", 200),
    ("client", "/version", 200),
    ("client", "/metrics", 200),
    ("client", "/v1/openapi.json", 200),
    ("client", "/v1/discovery/prometheus", 200),
    ("client", "/v1/data/colour", 200),
    ("client", "/v1/data/missing", 404),
    ("client", "/api/v1/jobs", 200),
    ("client", "/api/v1/jobs/missing", 404),
    ("client", "/api/v1/sources", 200),
    ("client", "/v1/jobs/list", 405),
    ("client", "/v1/feeds/watch", 405),
    ("client", "/v3/watch", 405),
    ("client", "/missing", 404),
    ("anonymous", "/metrics", 401),
    ("plain", "/health", 412),
    ("probes", "/readyz", 200),
    ("probes", "/metrics", 200),
    ("probes", "/missing", 404),
]
# These ports serve only gRPC, and so only HTTP/2. A call that lacks its message fails with a gRPC status.
GRPC_REQUESTS = [
    ("peer", "/missing", 200),
    ("peer", "/quorate.v1.Discovery/Members", 200),
    ("executor", "/missing", 200),
]
CASES = [(version, *request) for version in ("1.1", "2") for request in REQUESTS]
CASES += [("2", *request) for request in GRPC_REQUESTS]


@pytest.fixture(scope="module")
def ports() -> Iterator[dict[str, list[object]]]:
    """For each port, the arguments with which curl reaches it. The last one is the URL."""

    def tls(cluster: Secured, name: str, address: str) -> list[object]:
        cert, key = cluster.pair(name)
        return ["--cacert", cluster.certs / "ca.pem", "--cert", cert, "--key", key, f"https://{address}"]

    with secured(PROGRAM, 1) as cluster:
        (master,) = cluster.masters
        cluster.start_agent()
        (executor,) = wait_until("an executor", lambda: cluster.call("/v1/fleet/list")["executors"])
        root = tls(cluster, "root", master.client)
        run(*CURL, "--fail", "--data", '{"v": "red"}', *root[:-1], f"{root[-1]}/v1/data/colour")

        yield {
            "client": root,
            "anonymous": ["--cacert", cluster.certs / "ca.pem", f"https://{master.client}"],
            "plain": [f"http://{master.client}"],
            "probes": [f"http://127.0.0.1:{master.probes.port}"],
            "peer": tls(cluster, "master", f"127.0.0.1:{master.peer_port}"),
            # An executor's certificate has no host name for curl to verify.
            "executor": ["--insecure", *tls(cluster, "master", executor["executor"]["address"])],
        }


@pytest.mark.parametrize(("version", "port", "path", "status"), CASES)
def test_head_is_get_without_the_body(
    ports: dict[str, list[object]], version: str, port: str, path: str, status: int
) -> None:
    *options, url = ports[port]
    protocol = "--http2-prior-knowledge" if version == "2" else "--http1.1"

    def ask(*method: str) -> dict[str, list[str]]:
        # curl fails if a response to HEAD has a body in HTTP/2.
        report = ("--output", "/dev/null", "--write-out", "%{http_version} %{http_code} %{header_json}")
        printed = run(*CURL, protocol, *method, *report, *options, f"{url}{path}").stdout
        assert printed.startswith(f"{version} {status} "), printed
        headers = json.loads(printed.split(" ", 2)[2])
        del headers["date"]
        return headers

    get, head = ask(), ask("--head")

    # HTTP/2 states no length for an empty response to GET, and the metrics change between the two requests.
    length, expected = (int(headers.pop("content-length", [0])[0]) for headers in (head, get))
    assert length > 0 if (path, status) == ("/metrics", 200) else length == expected
    assert head == get


def test_head_does_not_wait_for_a_stream(ports: dict[str, list[object]]) -> None:
    """A watch stream stays open even after its client has sent everything."""
    *options, url = ports["client"]
    grpc = ("--http2-prior-knowledge", "--header", "content-type: application/grpc")
    printed = run(*CURL, "--head", *grpc, *options, f"{url}/etcdserverpb.Watch/Watch").stdout

    assert printed.startswith("HTTP/2 200") and "content-length" not in printed, printed
