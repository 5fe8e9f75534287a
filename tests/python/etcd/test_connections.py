"""What busy clients send on one connection stays below the guards of HTTP/2; what reaches one is reported."""

import pathlib
import signal
import time

import pytest
from cluster import EtcdCluster
from distance import DistantCluster
from frames import (
    DATA,
    END_STREAM,
    INITIAL_WINDOW,
    MAX_STREAMS,
    PING,
    RESET,
    Connection,
    Frame,
    call,
    message,
)
from golang import build_go
from members import PATIENT, wait_until
from programs import PROGRAM, TARGET

KEEP_ALIVE, WATCH, RANGE = "/etcdserverpb.Lease/LeaseKeepAlive", "/etcdserverpb.Watch/Watch", "/etcdserverpb.KV/Range"
LEASE_ONE, KEY = b"\x08\x01", b"\x0a\x01k"
CREATE_WATCH = b"\x0a\x03" + KEY


@pytest.fixture
def cluster():
    with EtcdCluster(PROGRAM, 1, *PATIENT) as cluster:
        yield cluster


def reached(member, limit):
    return member.metric(f'quorate_connection_limits_total{{limit="{limit}"}}')


def is_usable(connection, stream):
    connection.send(call(stream, RANGE), message(stream, KEY, END_STREAM))
    connection.answers([stream], 1)
    return True


@pytest.mark.stage("extended")
def test_whole_windows_of_the_smallest_messages_are_answered_after_a_stall(cluster):
    (member,) = cluster.members
    member.call("lease/grant", ID=1, TTL=600)

    with Connection(member.port) as connection:
        keep_alive, watch = message(1, LEASE_ONE), message(3, CREATE_WATCH)
        burst = [it for it in (keep_alive, watch) for _ in range(connection.settings[INITIAL_WINDOW] // len(it.body))]
        assert len(burst) > 60_000

        member.running.process.send_signal(signal.SIGSTOP)
        connection.send(call(1, KEEP_ALIVE), call(3, WATCH), *burst[:4000])
        member.running.process.send_signal(signal.SIGCONT)
        connection.send(*burst[4000:])

        connection.answers([1, 3], len(burst))
    assert reached(member, "frames") == 0


def test_thousands_of_calls_are_opened_and_canceled_at_once(cluster):
    streams = range(1, 10_000, 2)
    with Connection(cluster.members[0].port) as connection:
        assert connection.settings[MAX_STREAMS] >= 100_000
        connection.send(*(call(it, WATCH) + bytes(message(it, CREATE_WATCH)) for it in streams))
        connection.answers(streams, len(streams))

        connection.send(*(Frame(RESET, 0, it, (8).to_bytes(4)) for it in streams))
        assert is_usable(connection, 10_001)


def test_the_late_bodies_of_refused_calls_end_no_connection(cluster):
    streams = range(1, 5000, 2)
    with Connection(cluster.members[0].port) as connection:
        connection.send(*(call(it, "/no.Such/Method") for it in streams))
        resets = (frame for frame in connection.frames() if frame.kind == RESET)
        assert sorted(next(resets).stream for _ in streams) == list(streams)

        connection.send(*(message(it, KEY, END_STREAM) for it in streams))
        assert is_usable(connection, 5001)


def test_large_headers_are_taken(cluster):
    with Connection(cluster.members[0].port) as connection:
        connection.send(call(1, RANGE, baggage="x" * 40_000), message(1, KEY, END_STREAM))
        assert (
            next(it for it in connection.frames() if it.stream == 1 and (it.kind == DATA or it.flags & 1)).kind == DATA
        )


def test_a_client_may_stand_still_for_seconds_after_a_ping(cluster):
    with Connection(cluster.members[0].port) as connection:
        while (head := connection.file.read(9))[3] != PING:
            connection.file.read(int.from_bytes(head[:3]))
        connection.file.read(8)

        # The fault itself: this ping gets no answer.
        time.sleep(5)
        assert is_usable(connection, 1)


def test_a_connection_that_reaches_a_limit_is_logged_and_counted():
    with EtcdCluster(PROGRAM, 1, "--max-concurrent-streams", 3) as cluster:
        (member,) = cluster.members
        with Connection(member.port) as connection:
            assert connection.settings[MAX_STREAMS] == 3
            connection.send(*(call(it, WATCH) for it in (1, 3, 5)))
            member.running.says("has as many open calls as it may")

        peer_port = int(member.peer.rpartition(":")[2])
        for number, port in enumerate([member.port, peer_port], 1):
            with Connection(port) as connection:
                connection.send(call(1, "/quorate.v1.Peer/Exchange"), *[Frame(DATA, 0, 1)] * 200)
                wait_until("its count", lambda number=number: reached(member, "frames") == number)

        assert "too many unread small frames" in member.running.output()
        assert reached(member, "streams") == 1


def peak_mib(process):
    status = pathlib.Path(f"/proc/{process.pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) // 1024


@pytest.mark.stage("leases")
@pytest.mark.parametrize("kind", [EtcdCluster, DistantCluster])
def test_the_go_client_keeps_100000_leases_through_a_stall_and_a_change_of_leader(kind):
    leases = build_go(pathlib.Path(__file__).with_name("leases.go"))

    with kind(TARGET / "release/quorate", 3, *PATIENT) as cluster:
        leader, follower = cluster.leader(), cluster.follower()
        client = cluster.spawn(leases, follower.url, 100_000, 30)
        client.says("round 1", 180)

        follower.running.process.send_signal(signal.SIGSTOP)
        time.sleep(3)
        follower.running.process.send_signal(signal.SIGCONT)
        client.says("round 2")
        leader.running.kill()

        print(client.says("lost: 0 by the client, 0 by the cluster", 180))
        assert reached(follower, "frames") == 0
        peaks = [peak_mib(it.running.process) for it in cluster.members if it is not leader]
        print("peak memory in MiB:", peaks)
        assert max(peaks) < 400
