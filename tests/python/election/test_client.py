"""The client that elections and external mode share, on an etcd as it is really run."""

import shutil

from members import PORTS, READY, SOON, Member, b64, run, wait_until
from programs import PROGRAM
from stores import ETCD, KEY, Cable, Store, refused

CHEAP_LOGINS = ("--bcrypt-cost", 4)
ROOT = ("--user", "root:secret")


def elect(endpoints, *words, password="secret"):
    return [
        "env",
        f"QUORATE_PASSWORD={password}",
        PROGRAM,
        "elect",
        "--endpoints",
        endpoints,
        "--name",
        "scheduler",
        *words,
    ]


def enable_logins(store):
    for line in ("user add root:secret", "role add root", "user grant-role root root", "auth enable"):
        store.etcdctl(*line.split())


def start_master(store, endpoints):
    master = Member("1")
    members = f"1={master.peer.removeprefix('http://')}/127.0.0.1:{master.port}"
    master.running = store.start(
        PROGRAM, "server", "--node", 1, "--members", members, "--metastore", f"etcd://{endpoints}/q"
    )
    put(master)
    return master


def put(master):
    run(PROGRAM, "--endpoints", master.url, "--timeout", f"{SOON}s", "kv", "put", "k", "v")


def test_a_lease_is_renewed_through_the_proxy():
    with Store() as store:
        proxy = f"127.0.0.1:{next(PORTS)}"
        store.start(
            ETCD, "grpc-proxy", "start", "--endpoints", store.address, "--listen-addr", proxy, "--data-dir", "proxy"
        )
        assert run(*elect(proxy, "--ttl", "5s", "--", "sh", "-c", "echo starts; sleep 6")).stdout == "starts\n"


def test_a_user_counts_beside_a_certificate():
    with Store(flags=CHEAP_LOGINS) as store:
        for line in ("create .", "issue . etcd --for master", "issue . machine"):
            run(PROGRAM, "certs", *line.split())
        enable_logins(store)
        store.first.running.kill()
        store.first.url = f"https://{store.address}"
        tls = "--cert-file etcd.pem --key-file etcd-key.pem --trusted-ca-file ca.pem --client-cert-auth"
        store.cluster.start(store.first, *tls.split()).says(READY)

        flags = "--cacert ca.pem --cert {0}.pem --key {0}-key.pem --user root -- true"
        run(*elect(store.address, *flags.format("machine").split()))
        refused(1, "authentication failed", *elect(store.address, *flags.format("root").split(), password="wrong"))


def test_a_candidate_leads_again_after_a_restore_and_without_logins():
    with Store(flags=CHEAP_LOGINS) as store:
        # So the token names an index that the restored log does not reach.
        for _ in range(200):
            store.first.call("kv/put", key=b64("x"))
        enable_logins(store)
        store.etcdctl(*ROOT, "snapshot", "save", "backup")
        candidate = store.start(
            *elect(store.address, "--user", "root", "--ttl", "3s", "--", "sh", "-c", "echo starts; exec sleep 600")
        )
        candidate.says("starts")

        member = store.first
        member.running.kill()
        shutil.rmtree(data := store.cluster.place / member.name)
        cluster = (
            "--name",
            member.name,
            "--initial-cluster",
            f"{member.name}={member.peer}",
            "--initial-advertise-peer-urls",
            member.peer,
        )
        store.etcdctl("snapshot", "restore", "backup", "--data-dir", data, *cluster)
        store.cluster.start(member)
        wait_until("its second reign", lambda: candidate.output().count("starts") > 1)

        store.etcdctl(*ROOT, "auth", "disable")
        store.etcdctl("del", KEY)
        wait_until("its third reign", lambda: store.get(KEY))


def test_no_call_of_a_master_fails_at_a_hung_member_or_a_learner():
    with Store() as store:
        learner = Member("learner")
        store.etcdctl("member", "add", learner.name, "--learner", "--peer-urls", learner.peer)
        store.cluster.members.append(learner)
        store.cluster.start(learner, "--initial-cluster-state", "existing").says(READY)

        cable = store.enter_context(Cable(store.first.port))
        master = start_master(
            store, f"127.0.0.1:{learner.port},{cable.address},127.0.0.1:{next(PORTS)},{store.address}"
        )
        cable.whole.clear()
        put(master)

        said = master.running.output()
        assert "learner" not in said and "asked again" not in said and "no answer" not in said, said
        # What the hung member gets late does nothing.
        cable.whole.set()
        put(master)
