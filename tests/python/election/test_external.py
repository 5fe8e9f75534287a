"""Masters whose logs are in a real etcd."""

import json
import pathlib
import signal
import socket

import pytest
from members import PORTS, SOON, Member, Running, b64, run, wait_until
from programs import PROGRAM
from stores import Cable, Store, refused

TIMING = "--timing-election-min 1s --timing-election-max 2s --timing-disk-stall 1900ms".split()


def quorate(master: Member, *words: object, stdin: str = "") -> str:
    return run(PROGRAM, "--endpoints", master.url, "--timeout", f"{SOON}s", *words, stdin=stdin).stdout


def listed(masters: list[Member]) -> str:
    return ",".join(f"{it.name}={it.peer.removeprefix('http://')}/127.0.0.1:{it.port}" for it in masters)


def start(store: Store, master: Member, *flags: object, url: str = "") -> Running:
    master.running = store.start(PROGRAM, "server", "--node", master.name, "--metastore", url or f"etcd://{store.address}/q", *TIMING, *flags)
    return master.running


def files(store: Store, node: str) -> list[str]:
    return [key.rpartition("/")[2] for key in store.etcdctl("get", "--prefix", "--keys-only", f"/q/{node}/files/").split()]


@pytest.mark.stage("extended")
def test_three_masters_without_disks_keep_what_they_acknowledged() -> None:
    with Store() as store:
        masters, flags = [Member(name) for name in "123"], ("--snapshot-entries", 5, "--metastore-ttl", "5s")
        for master in masters:
            start(store, master, "--members", listed(masters), *flags)
        values = {}
        for number in range(10):
            # The last one takes several keys.
            values[f"k{number % 3}"] = value = str(number) * (1_000_000 if number == 9 else 200_000)
            quorate(masters[0], "kv", "put", f"k{number % 3}", "-", stdin=value)
        for number in range(12):
            quorate(masters[0], "kv", "put", "last", number)
        wait_until("a compacted log", lambda: "wal-0000000000000001" not in (it := files(store, "1")) and any(name.startswith("snap") for name in it))
        assert not any(name.startswith("spare") for name in files(store, "1"))

        fourth = Member("4")
        quorate(masters[0], "member", "add", 4, "--peer", fourth.peer.removeprefix("http://"), "--client", f"127.0.0.1:{fourth.port}")
        start(store, fourth, "--join", f"127.0.0.1:{masters[0].port}", *flags).says("starts")
        wait_until("the snapshot at the new member", lambda: json.loads(fourth.request("/v3/kv/range", json.dumps({"key": b64("last"), "serializable": True}))[1]).get("kvs"))

        for master in [*masters, fourth]:
            master.running.kill()
        store.first.running.kill()
        # They wait for their etcd, and need no `members` any more.
        for master in [*masters, fourth]:
            start(store, master, *flags)
        store.cluster.start(store.first)
        for key, value in {**values, "last": "11"}.items():
            assert quorate(fourth, "kv", "get", key) == value, key
        assert not list(pathlib.Path().iterdir())


def test_a_standby_takes_over_and_the_old_process_answers_nothing() -> None:
    with Store() as store:
        one, two = Member("1"), Member("1")
        flags = ("--members", listed([one]), "--metastore-ttl", "3s")
        cable = store.enter_context(Cable(store.first.port))
        start(store, one, *flags, url=f"etcd://{cable.address}/q")
        quorate(one, "kv", "put", "k", "old")
        elsewhere = ("--listen-client", f"127.0.0.1:{two.port}", "--listen-peer", f"127.0.0.1:{next(PORTS)}")
        start(store, two, *flags, *elsewhere).says("waits to take over")
        with socket.create_connection(("127.0.0.1", one.port), SOON) as reader:
            ask = b"GET /v1/data/k HTTP/1.1\r\nHost: localhost\r\n\r\n"
            reader.sendall(ask)
            assert b"200 OK" in reader.recv(65536)
            one.running.process.send_signal(signal.SIGSTOP)
            cable.whole.clear()
            wait_until("the standby", lambda: two.request("/v1/data", '{"k": "k", "v": "new"}')[0] == 200)
            # The only voter needs nobody for a read, and the etcd cannot tell it anything.
            reader.sendall(ask)
            one.running.process.send_signal(signal.SIGCONT)
            assert one.running.process.wait(SOON) == 1
            try:
                assert b"200 OK" not in reader.recv(65536)
            except ConnectionResetError:
                pass
        said = one.running.output()
        assert "lease in the metastore has ended" in said and "metastore: the lease cannot be revoked" in said, said
        start(store, one, "--metastore-ttl", "1h").says("waits to take over")
        two.running.process.terminate()
        assert two.running.process.wait(SOON) == 0 and quorate(one, "kv", "get", "k") == "new"


def test_a_snapshot_is_restored_into_an_etcd_and_keys_of_others_are_left_alone() -> None:
    with Store() as store:
        old, new = Member("1"), Member("1")
        store.start(PROGRAM, "server", "--node", 1, "--members", listed([old]), "--data-dir", "old")
        quorate(old, "kv", "put", "k", "v")
        quorate(old, "snapshot", "save", "file")
        flags = ("--node", 1, "--members", listed([new]), "--metastore")
        run(PROGRAM, "snapshot", "restore", "file", *flags, f"etcd://{store.address}/q")
        refused(1, f"etcd://{store.address}/q/1", PROGRAM, "snapshot", "restore", "file", *flags, f"etcd://{store.address}/q")
        start(store, new, "--members", listed([new]))
        assert quorate(new, "kv", "get", "k") == "v"
        busy = (*flags, f"etcd://{store.address}/q", "--timeout", "200ms")
        refused(3, "a longer --timeout", "env", "QUORATE_METASTORE_TTL=1h", PROGRAM, "snapshot", "restore", "file", *busy)
        store.etcdctl("put", "/mine/1/color", "red")
        refused(1, '"/mine/1/color" is not of a master', PROGRAM, "server", *flags, f"etcd://{store.address}/mine")
        assert store.etcdctl("get", "--prefix", "/mine").split() == ["/mine/1/color", "red"]
        refused(2, "data_dir applies only to a master", PROGRAM, "server", *flags, "etcd://a:1", "--data-dir", "x")
        pathlib.Path("q.toml").write_text(printed := run(PROGRAM, "server", *flags, "etcd://a:1/q", "--print-config").stdout)
        assert run(PROGRAM, "server", "--config", "q.toml", "--print-config").stdout == printed


def test_a_standby_is_checked_before_it_waits_and_lets_go_when_it_is_stopped() -> None:
    with Store() as store:
        server = [PROGRAM, "server", "--node", 4, "--metastore", f"etcd://{store.address}/q", "--metastore-ttl", "1h"]
        refused(2, "not a loopback address", *server, "--listen-client", "0.0.0.0:7701")
        joining = store.start(*server, "--join", f"127.0.0.1:{next(PORTS)}", "--listen-client", store.address)
        joining.says(f"could not listen at {store.address}")
        wait_until("its reign", lambda: store.get("/q/4/members/leader"))
        joining.process.terminate()
        assert joining.process.wait(SOON) == 0, joining.output()
        assert not store.get("/q/4/members/leader")


def test_a_master_stops_at_the_quota_of_its_etcd_and_loses_nothing() -> None:
    quota = 4 << 20
    with Store(flags=("--quota-backend-bytes", quota)) as store:
        master = Member("1")
        start(store, master, "--members", listed([master]))
        quorate(master, "kv", "put", "first", "kept")

        value = json.dumps({"k": "large", "v": "x" * 100_000})
        puts = next((count for count in range(200) if master.request("/v1/data", value)[0] != 200), None)
        assert puts is not None, "20 MB were written"
        assert master.running.process.wait(SOON) == 1
        assert "the etcd is full: run `etcdctl compact`" in master.running.output()
        assert "disk" not in master.running.output().splitlines()[-1]

        store.first.running.kill()
        store.cluster.start(store.first, "--quota-backend-bytes", 20 * quota).says("ready to serve")
        store.etcdctl("alarm", "disarm")
        start(store, master)
        assert quorate(master, "kv", "get", "first") == "kept"


def test_a_standby_with_other_members_is_refused_while_its_master_runs() -> None:
    with Store() as store:
        one, two = Member("1"), Member("1")
        start(store, one, "--members", listed([one]))
        quorate(one, "kv", "put", "k", "v")

        start(store, two, "--members", listed([two])).says("its own addresses in `listen`")
        assert two.running.process.wait(SOON) == 1 and quorate(one, "kv", "get", "k") == "v"
