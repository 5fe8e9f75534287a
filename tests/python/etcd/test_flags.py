"""etcd's flags for addresses, sizes and pings have their effect, and rare calls are answered as etcd 3.6 does."""

import http.client
import json
import shutil
import socket
import ssl

import grpc
import pytest
from cluster import Cluster, EtcdCluster
from etcdctl import distro
from frames import Connection, varint
from members import PATIENT, READY, SOON, b64, run
from programs import PROGRAM
from swapping import RELEASES, Swappable, stop

MIB = 1 << 20


def call(member, method, request, **options):
    sizes = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
    with grpc.insecure_channel(member.client, sizes, **options) as channel:
        return channel.unary_unary(f"/etcdserverpb.KV/{method}")(request, timeout=SOON)


def put(member, value, **options):
    call(member, "Put", b"\x0a\x01k\x12" + varint(len(value)) + value, **options)


def has(member, value):
    return value in call(member, "Range", b"\x0a\x01k")


def test_members_with_automatic_tls_go_on_with_etcds_certificates_or_make_their_own():
    class Automatic(Swappable):
        def server(self, master):
            return [str(word).replace("http://", "https://") for word in super().server(master)]

    def certificates():
        return [ssl.get_server_certificate(("127.0.0.1", member.port)) for member in cluster.members]

    def etcdctl(*words):
        unchecked = ("--insecure-transport=false", "--insecure-skip-tls-verify")
        return run(distro("etcdctl"), "--endpoints", f"https://{cluster.members[1].client}", *unchecked, *words).stdout

    with Automatic(RELEASES[1], 2, "--auto-tls", "--peer-auto-tls", *PATIENT) as cluster:
        etcdctl("put", "k", "from etcd")
        of_etcd = certificates()
        cluster.stop_all()

        shutil.rmtree(cluster.directory(cluster.members[1]) / "fixtures")
        cluster.start_all(PROGRAM)
        assert "from etcd" in etcdctl("get", "k")
        assert [now == before for now, before in zip(certificates(), of_etcd, strict=True)] == [True, False]
        assert "checks no certificate" in cluster.members[0].running.output()


def test_clients_come_over_unix_sockets_and_both_families():
    with Cluster(1) as cluster:
        (member,) = cluster.masters
        path = cluster.place / "etcd.sock"
        peers = f"{member.peer},http://127.0.0.2:1"
        urls = f"unix://{path},http://0.0.0.0:{member.port},http://[::]:{member.port}"
        words = (PROGRAM, "etcd", "--data-dir", cluster.place / "data", "--listen-client-urls", urls)
        words += ("--advertise-client-urls", f"unix://{path}", "--initial-advertise-peer-urls", peers)

        path.write_text("not a socket")
        cluster.spawn(*words).says("in use")
        assert path.read_text() == "not a socket"
        path.unlink()

        # The first one leaves its socket behind.
        killed = cluster.spawn(*words)
        killed.says(READY)
        killed.kill()
        member.running = cluster.spawn(*words)
        assert f"other members use only 127.0.0.1:{member.peer_port}" in member.running.says(READY)

        for endpoint in (f"unix://{path}", member.url):
            run(distro("etcdctl"), "--endpoints", endpoint, "put", "k", "v")
        with grpc.insecure_channel(f"unix://{path}", [("grpc.default_authority", "localhost")]) as channel:
            assert channel.unary_unary("/etcdserverpb.KV/Range")(b"\x0a\x01k", timeout=SOON)
        if socket.has_dualstack_ipv6():
            run(distro("etcdctl"), "--endpoints", f"http://[::1]:{member.port}", "put", "k", "v")

        stop(member)
        assert not path.exists()


@pytest.mark.stage("extended")
def test_a_request_of_32_mib_reaches_all_members_and_outlasts_their_restart(monkeypatch):
    # On a busy machine, an unoptimised program needs more than the default of 5 s for this request.
    monkeypatch.setenv("QUORATE_TIMING_REQUEST_TIMEOUT", f"{SOON}s")
    value = bytes(range(256)) * ((32 * MIB - 1024) // 256)
    with EtcdCluster(PROGRAM, 3, "--max-request-bytes", 32 * MIB) as cluster:
        put(cluster.follower(), value)
        with pytest.raises(grpc.RpcError, match="request is too large"):
            put(cluster.follower(), bytes(32 * MIB))

        for member in cluster.members:
            member.running.kill()
        for running in cluster.start_masters():
            running.says(READY)
        assert all(has(member, value) for member in cluster.members)

        backup = cluster.place / "backup"
        run(distro("etcdctl"), "--endpoints", cluster.members[0].url, "snapshot", "save", backup)
        restore = ("snapshot", "restore", backup, "--node", 1, "--members", "1=127.0.0.1:1/127.0.0.1:2")
        run(PROGRAM, *restore, "--data-dir", cluster.place / "restored")


def test_compressed_requests_count_with_their_inflated_size():
    with EtcdCluster(PROGRAM, 1, "--max-request-bytes", 100_000) as cluster:
        (member,) = cluster.members
        put(member, b"v" * 90_000, compression=grpc.Compression.Gzip)
        assert has(member, b"v" * 90_000)

        for size, error in ((110_000, "request is too large"), (3 * MIB, "larger than max")):
            with pytest.raises(grpc.RpcError, match=error):
                put(member, bytes(size), compression=grpc.Compression.Gzip)


def test_a_client_that_answers_no_ping_is_let_go_after_the_times_of_the_flags():
    flags = ("--grpc-keepalive-interval=100ms", "--grpc-keepalive-timeout=100ms")
    with EtcdCluster(PROGRAM, 1, *flags) as cluster, Connection(cluster.members[0].port) as connection:
        # By default that takes 23 s.
        connection.socket.settimeout(15)
        assert connection.file.read()


def test_alarms_watches_and_metrics_at_their_edges():
    with EtcdCluster(PROGRAM, 1) as cluster:
        (member,) = cluster.members
        own = member.call("kv/put", key=b64("k"))["header"]["member_id"]
        member.call("kv/range", key=b64("k"))
        member.call("kv/deleterange", key=b64("k"))
        assert [member.metric(f"etcd_mvcc_{it}_total") for it in ("put", "range", "delete", "txn")] == [1, 1, 1, 2]
        watches = 'grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"'
        assert member.metric(f'grpc_server_handled_total{{grpc_code="OK",{watches}}}') == 0

        def alarm(action, node):
            member.call("maintenance/alarm", action=action, alarm="NOSPACE", memberID=node)
            raised = [it.get("memberID", "0") for it in member.call("maintenance/alarm").get("alarms", [])]
            assert (member.request("/v3/kv/put", json.dumps({"key": b64("k")}))[0] == 200) == (not raised)
            return raised

        assert [alarm("ACTIVATE", node) for node in (0, own)] == [["0"], ["0", own]]
        assert [alarm("DEACTIVATE", node) for node in (0, own)] == [[own], []]

        watch = http.client.HTTPConnection("127.0.0.1", member.port, timeout=SOON)
        watch.request("POST", "/v3/watch", json.dumps({"create_request": {"key": b64("k"), "start_revision": -1}}))
        with watch.getresponse() as lines:
            result = json.loads(lines.readline())["result"]
        assert result["created"] and result["canceled"] and "has been compacted" in result["cancel_reason"]
