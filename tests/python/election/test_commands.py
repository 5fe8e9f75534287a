"""`quorate elect`."""

import pathlib
import signal

from members import PORTS, SOON, Running, run, wait_until
from programs import PROGRAM
from stores import KEY, Store, both, refused

# It ignores SIGTERM, and its child writes: so only a kill of all of it helps.
STUBBORN = 'trap "" TERM; (while :; do echo "$QUORATE_LEADER_TOKEN $0" >>acts; sleep 0.02; done) & wait'
POLITE = 'trap "echo stops >>log; exit" TERM; echo "starts $QUORATE_LEADER_KEY" >>log; while :; do sleep 0.02; done'


def elect(store: Store) -> list[object]:
    return [PROGRAM, "elect", "--endpoints", store.address, "--name", "scheduler"]


def lines(file: str) -> list[str]:
    path = pathlib.Path(file)
    return path.read_text().splitlines() if path.exists() else []


def acts(other_than: str = "") -> str:
    return wait_until("another command", lambda: next((line.split()[1] for line in lines("acts")[-1:] if line.split()[1] != other_than), None))


def test_a_command_is_gone_before_the_next_begins() -> None:
    for program in both():
        with Store(program) as store:
            members = {name: store.start(*elect(store), "--ttl", "2s", "--", "sh", "-c", STUBBORN, name) for name in "ab"}
            name = acts()
            for fault in (signal.SIGSTOP, signal.SIGTERM, signal.SIGKILL):
                old = members[name]
                old.process.send_signal(fault)
                old_name, name = name, acts(name)
                if fault == signal.SIGSTOP:
                    old.process.send_signal(signal.SIGCONT)
                    old.says("lost leadership")
                else:
                    assert old.process.wait(SOON) == (0 if fault == signal.SIGTERM else -fault), old.output()
                    members[old_name] = store.start(*elect(store), "--ttl", "2s", "--", "sh", "-c", STUBBORN, old_name)
            tokens = [int(line.split()[0]) for line in lines("acts")]
            assert tokens == sorted(tokens) and len(set(tokens)) > 3


def test_a_reset_asks_the_command_to_stop_and_a_restart_reclaims() -> None:
    def member(store: Store) -> Running:
        return store.start(*elect(store), *"--ttl 1h --member one --advertise here:1 --reclaim -- sh -c".split(), POLITE)

    for program in both():
        with Store(program) as store:
            refused(1, "nobody leads scheduler", *elect(store), "--show")
            first, starts = member(store), f"starts {KEY}"
            wait_until("its start", lambda: lines("log") == [starts])
            assert run(*elect(store), "--show").stdout == f"one at here:1 leads, with token {store.get(KEY)['mod_revision']}\n"
            assert run(*elect(store), *"--member one --advertise here:1 --reclaim --show".split()).stdout.startswith("one")
            run(*elect(store), "--reset")
            wait_until("its second reign", lambda: lines("log") == [starts, "stops", starts])
            first.kill()
            member(store)
            wait_until("its successor, within the hour", lambda: lines("log").count(starts) == 3)


def test_a_command_keeps_its_output_and_mistakes_are_named() -> None:
    with Store() as store:
        # The first endpoint is dead.
        dead = f"127.0.0.1:{next(PORTS)}"
        done = run(PROGRAM, "elect", "--endpoints", f"{dead},{store.address}", "--name", "scheduler", "--", "sh", "-c", "echo out; echo err >&2")
        assert done.stdout == "out\n" and "err\n" in done.stderr and not store.get(KEY)
        refused(1, "sh has ended with exit status: 7", *elect(store), "--", "sh", "-c", "exit 7")
        refused(1, "nowhere: No such file", *elect(store), "--", "nowhere")
        refused(2, "grace is 6s", *elect(store), "--grace", "6s", "--", "true")
        refused(3, "Connection refused", PROGRAM, "elect", "--endpoints", dead, "--timeout", "1s", "--name", "x", "--", "true")
        store.etcdctl("put", KEY, "mine")
        refused(1, "has no lease", *elect(store), "--", "true")
        assert store.get(KEY)["value"] == "mine"


def test_a_member_and_a_master_log_in_over_tls() -> None:
    with Store() as store:
        run(PROGRAM, "certs", "create", ".")
        run(PROGRAM, "certs", "issue", ".", "etcd", "--for", "master")
        for line in ("user add root:secret", "role add root", "user grant-role root root", "auth enable"):
            store.etcdctl(*line.split())
        refused(1, "user name is empty", *elect(store), "--", "true")
        store.first.running.kill()
        store.first.url = f"https://{store.address}"
        # Tokens that end while they are needed.
        store.cluster.start(store.first, *"--cert-file etcd.pem --key-file etcd-key.pem --auth-token-ttl 1".split()).says("serving client requests on")
        login = [*elect(store), "--cacert", "ca.pem", "--user", "root"]
        refused(1, "authentication failed", "env", "QUORATE_PASSWORD=wrong", *login, "--", "true")
        run("env", "QUORATE_PASSWORD=secret", *login, "--ttl", "20s", "--", "sleep", "3")
        assert "nobody leads" in run("env", "QUORATE_PASSWORD=secret", *login, "--show", check=False).stderr
        own = f"127.0.0.1:{next(PORTS)}"
        server = f"server --node 1 --members 1=127.0.0.1:{next(PORTS)}/{own} --metastore etcd://{store.address} --metastore-ca ca.pem --metastore-user root"
        store.start("env", "QUORATE_METASTORE_PASSWORD=secret", PROGRAM, *server.split())
        run(PROGRAM, "--endpoints", own, "--timeout", f"{SOON}s", "kv", "put", "k", "v")
