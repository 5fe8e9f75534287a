"""Passwords, tokens, secrets, the audit log, browsers, and the commands of the page."""

import base64
import concurrent.futures
import json
import os
import pathlib
import re
import socket
import time

import grpc
import pytest
from cluster import EtcdCluster
from fixture import PASSWORD, Https, Secured, basic, refused
from members import SOON, Running, b64, run, wait_until
from programs import DOCS, PROGRAM, SIMULATOR, TOOLS, TRACING

PAGE = DOCS / "operations/security.md"
GET = ("/v3/kv/range", {"key": b64("ann")})


def token_of(cluster: Secured, user: str) -> str:
    return str(cluster.https()("/v3/auth/authenticate", {"name": user, "password": PASSWORD})["token"])


def status(cluster: Secured, login: str, certificate: str = "") -> int:
    return cluster.https(certificate).tries(*GET, Authorization=login)[0]


def test_the_commands_of_the_page_make_a_cluster_with_users() -> None:
    script = "".join(re.findall(r"```sh\n(.*?)```", PAGE.read_text(), re.DOTALL))
    with Secured(1):
        pathlib.Path("quorate").symlink_to(PROGRAM)
        path = f"PATH={os.getcwd()}:{TOOLS}/etcd/usr/bin:{os.environ['PATH']}"
        assert run("env", path, "bash", "-ec", f"trap 'kill -9 $(jobs -p); wait' EXIT\n{script}").stdout.endswith("hello\nOK\n")
        for node in (1, 2, 3):
            log = pathlib.Path(f"master-{node}.log").read_text()
            assert 'audit: user="ann" address="127.0.0.1" action="submit job web-1"' in log and 'action="grant role web to ann"' in log


def test_a_token_holds_at_every_master_and_ends_with_its_password_or_user() -> None:
    with Secured(3) as cluster:
        cluster.start()
        cluster.enable("ann")
        for ending in (["user passwd ann"], ["user delete ann", "user add ann --role ann"], ["auth disable", "auth enable"]):
            token = token_of(cluster, "ann")
            for cluster.first in cluster.masters:
                assert [status(cluster, it) for it in (token, f"Bearer {token}", token[:-8] + "A" * 8)] == [200, 200, 401]
            for line in ending:
                cluster(line)
            assert status(cluster, token, "root") == 401, ending


def test_a_jwt_has_the_operators_key_and_ends_although_it_is_used() -> None:
    with Secured() as cluster:
        run("openssl", "genrsa", "-out", "jwt.key", "2048")
        run("openssl", "pkey", "-in", "jwt.key", "-pubout", "-out", "jwt.pub")
        keys = "jwt,priv-key=jwt.key,pub-key=jwt.pub,sign-method="
        refused("no pair for ES256", PROGRAM, *cluster.server(cluster.first), "--auth-token", f"{keys}ES256")
        cluster.start("--auth-token", f"{keys}RS256,ttl=3s")
        cluster.enable("ann")
        token, connection = token_of(cluster, "ann"), cluster.https()
        _, claims, signature = (base64.urlsafe_b64decode(part + "==") for part in token.split("."))
        pathlib.Path("signature").write_bytes(signature)
        run("openssl", "dgst", "-sha256", "-verify", "jwt.pub", "-signature", "signature", stdin=token.rpartition(".")[0])
        wait_until("its end", lambda: connection.tries(*GET, Authorization=token)[0] != 200)
        assert time.time() >= json.loads(claims)["exp"]


def test_an_empty_or_wrong_password_opens_nothing_and_guesses_take_their_time() -> None:
    with Secured() as cluster:
        cluster.start()
        cluster.enable("ann")
        cluster("user add bob --role root --no-password")
        assert "the password is empty" in cluster.https("root").tries("/v3/auth/user/add", {"name": "eve"})[1]
        assert status(cluster, basic("ann")) == 200
        begun = time.monotonic()
        assert {status(cluster, it) for it in (basic("bob", ""), basic("ann", ""), basic("ann", "wrong"), basic("eve"))} == {400}
        assert status(cluster, basic("ann")) == 200 and time.monotonic() - begun >= 4 * 0.25
        assert cluster.first.metric("quorate_wrong_passwords") == 4


def test_the_gateway_lends_nobody_the_name_in_the_masters_certificate() -> None:
    with Secured() as cluster:
        cluster.start()
        cluster.enable("bob")
        cluster("user add master1 --role root --no-password")
        assert [cluster.https(name).tries(*GET)[0] for name in ("", "bob", "executor", "master1")] == [400, 403, 403, 200]
        assert status(cluster, basic("bob"), "root") == 403


def test_a_watch_with_a_password_goes_on_when_authentication_is_enabled() -> None:
    with Secured() as cluster:
        cluster.start()
        cluster("kv put k before")
        with Running("env", f"QUORATE_PASSWORD={PASSWORD}", *cluster.words("--user root kv watch k --revision 2", "executor")) as watch:
            watch.says("before")
            cluster.enable()
            cluster("kv put k after")
            watch.says("after")


def test_a_master_joins_and_a_leader_hands_over_while_users_are_needed() -> None:
    with Secured(2) as cluster:
        new = cluster.masters.pop()
        cluster.start()
        cluster.enable("ann")
        cluster(f"member add 2 --peer 127.0.0.1:{new.peer_port} --client 127.0.0.1:{new.port}")
        words = cluster.server(new)
        words[3:5] = ["--join", f"127.0.0.1:{cluster.first.port}"]
        with Running(PROGRAM, *words) as joined:
            joined.says("follows")
            cluster("member promote 2")
            cluster.first.running.process.terminate()
            joined.says("leads")


def test_no_secret_is_in_a_log_a_metric_or_a_listing() -> None:
    with Secured() as cluster:
        cluster.start("--log-level", "trace", "--record-tape", "tape", "--snapshot-entries", "10")
        cluster.enable("ann")
        cluster("auth audit-keys true")
        token = token_of(cluster, "ann")
        cluster.https("root")("/v3/auth/user/changepw", {"name": "root", "password": PASSWORD})
        assert [status(cluster, it) for it in (token, basic("ann"), basic(PASSWORD, "ann"))] == [200, 200, 400]
        cluster(f"kv put ann {PASSWORD[::-1]}", "ann")
        refused("may not write 'bob'", *cluster.words("kv put bob v", "ann"))
        texts = [cluster.first.metrics(), *map(cluster, ("-o json user list", "kv list /_frame/", "snapshot save saved"))]
        cluster.first.running.process.terminate()
        cluster.first.running.process.wait()
        log = cluster.first.running.output()
        assert "action=\"put 'ann'" in log and "may not write 'bob'" in log and PASSWORD[::-1] not in log
        texts += [log, cluster("snapshot status saved"), cluster("wal dump --data-dir m1"), run(SIMULATOR, "tape", "tape", "--print").stdout]
        key = pathlib.Path("master1-key.pem").read_text().splitlines()[2]
        for secret in (PASSWORD, basic("ann")[6:], token.split(".")[2], "$argon2", key):
            assert not [line[:300] for text in texts for line in text.splitlines() if secret in line], secret
        assert not any(PASSWORD.encode() in file.read_bytes() for file in pathlib.Path().rglob("*") if file.is_file())


def test_pages_of_other_sites_get_nothing_even_under_a_name_of_theirs() -> None:
    with Secured() as cluster, EtcdCluster(PROGRAM, 1) as plain:
        cluster.start()
        for name, value in (("Origin", "https://other.invalid"), ("Origin", "null"), ("Origin", "http://localhost"), ("Sec-Fetch-Site", "same-site")):
            for path, body in (GET, ("/v1/jobs/list", {}), ("/metrics", None)):
                response = cluster.https("root").open(path, body, **{name: value})
                assert response.status == 403 and "access-control" not in str(response.headers).lower()
        assert cluster.https("root")(*GET, Origin="https://localhost")
        for host, expected in (("other.invalid", 403), ("localhost", 200)):
            connection = Https(socket.create_connection(("127.0.0.1", plain.members[0].port), SOON))
            assert connection.tries(*GET, Host=host, Origin=f"http://{host}")[0] == expected


@pytest.mark.stage("traces")
def test_a_call_is_a_span_in_its_callers_trace() -> None:
    exports: list[bytes] = []

    def export(request: bytes, _: object) -> bytes:
        exports.append(request)
        return b""

    service = "opentelemetry.proto.collector.trace.v1.TraceService"
    handler = grpc.method_handlers_generic_handler(service, {"Export": grpc.unary_unary_rpc_method_handler(export)})
    collector, trace = grpc.server(concurrent.futures.ThreadPoolExecutor(1), [handler]), b"sixteen letters."
    port = collector.add_insecure_port("127.0.0.1:0")
    with Secured() as cluster:
        collector.start()
        cluster.callback(collector.stop, 0)
        cluster.start(program=("env", f"OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:{port}", "OTEL_BSP_SCHEDULE_DELAY=50", TRACING))
        cluster.https("root")(*GET, traceparent=f"00-{trace.hex()}-0123456789abcdef-01")
        wait_until("the span", lambda: any(trace in it and b"etcdserverpb.KV/Range" in it for it in exports))
