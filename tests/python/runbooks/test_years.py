"""A cluster that outlives its first machines, and their addresses."""

import concurrent.futures
import contextlib
import itertools
import json
import pathlib
import re
import shutil
import signal
import threading

from engines import processes
from fleet import reload, started
from machines import ADDRESSES, installed
from members import run, wait_until
from programs import PROGRAM

NEW = ADDRESSES[3:]


@contextlib.contextmanager
def writing(cluster):
    """Puts keys until the block ends, and lists them."""
    keys = []
    done = threading.Event()

    def write():
        for number in itertools.takewhile(lambda _: not done.wait(0.5), itertools.count()):
            cluster(f"kv put written/{number} yes")
            keys.append(f"written/{number}")

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield keys
        finally:
            done.set()
        writer.result()


def service():
    return processes("sleep", "7100")


def exchange_all_masters(cluster, executor):
    cluster.renew(ADDRESSES)
    cluster.ask_at(ADDRESSES)
    for new in (4, 5, 6):
        cluster.join(new)

    known = executor.data / ".quorate-masters"
    wait_until("the executor knows them", lambda: known.exists() and NEW[-1] in known.read_text())
    for old in (1, 2, 3):
        cluster(f"member promote {old + 3} --instead-of {old} --wait")
        cluster.machines.pop(old).stop()


def test_a_cluster_lives_through_its_years():
    with installed() as cluster:
        executor = cluster.executor()
        job = {"id": "web", "type": "service", "command": ["sleep", "7100"], "update": {"healthy_for": "100ms"}}
        cluster("job apply - --watch", json.dumps(job))
        (task,) = service()

        with writing(cluster) as keys:
            exchange_all_masters(cluster, executor)

            assert "lacks 10.0.0.1" in cluster.renew(NEW)
            cluster("certs issue certs executor --renew")
            for machine in [*cluster.machines.values(), executor]:
                with machine.reloading():
                    machine.install_pair("certs")
                machine.running.process.send_signal(signal.SIGHUP)
                machine.running.says("SIGHUP is ignored")

            reload(executor.running)
            cluster("job submit --watch -- true")
            assert service() == [task]

            executor.stop()
            executor.start("--cgroup", "off")
            (task,) = wait_until("the service is back", service)

        joined = cluster.machines[6]
        joined.settings.write_text(re.sub(r"\[members\][^[]*", "", joined.settings.read_text()))
        cluster.as_written("snapshot save backup.snapshot")
        for machine in cluster.machines.values():
            machine.stop()
            shutil.rmtree(machine.data)
            assert "those of the backup" in cluster(f"snapshot restore backup.snapshot --config {machine.settings}")
        for machine in cluster.machines.values():
            machine.start()

        assert cluster.voters() == [4, 5, 6]
        assert keys and set(keys) <= set(cluster("kv list written/").split())
        wait_until("the service is back", lambda: set(service()) - {task})


def test_all_addresses_change_at_once():
    with installed() as cluster:
        for machine in cluster.machines.values():
            machine.stop()

        def last_entry(node):
            held = cluster.json(f"recover --config {cluster.machines[node].settings} --dry-run")
            return held["last_term"], held["last_index"]

        node = max(cluster.machines, key=last_entry)
        chosen = cluster.machines[node]
        host = NEW[node - 1]
        moved = ",".join(f"{number}={host}:7702/{host}:7701" for number, host in enumerate(NEW, 1))
        refusal = run(PROGRAM, "server", "--config", chosen.settings, "--members", moved, "--check", check=False)
        assert "All addresses have changed" in refusal.stderr

        cluster(f"recover --config {chosen.settings} --force-new-cluster --yes")
        cluster.renew(NEW)
        chosen.install_pair("certs")
        chosen.start("--listen-peer", f"{host}:7702", "--listen-client", f"{host}:7701")
        cluster.ask_at(NEW)
        cluster(f"member update {node} --peer {host}:7702 --client {host}:7701")
        chosen.stop()
        chosen.start("--members", moved)

        for other in {1, 2, 3} - {node}:
            cluster.join(other, f"moved-{other}", NEW[other - 1])
            cluster(f"member promote {other} --wait")
        assert cluster.voters() == [1, 2, 3] and cluster.holds_its_key()


def test_a_restored_cluster_loses_a_member_and_is_restored_again():
    with installed() as cluster:
        for leaving in (None, 3, None):
            if leaving:
                cluster.machines.pop(leaving).stop()
                cluster(f"member remove {leaving}")

            cluster("snapshot save backup.snapshot --overwrite")
            for machine in cluster.machines.values():
                machine.lose_disk()
                cluster(f"snapshot restore backup.snapshot --config {machine.settings}")
            for machine in cluster.machines.values():
                machine.start()
            assert cluster.holds_its_key() and cluster.voters() == list(cluster.machines)


def test_a_worker_starts_again_when_the_master_of_its_flags_is_gone():
    with started(3) as cluster:
        first = cluster.masters[0]
        words = [PROGRAM, *f"--endpoints {first.client} worker run --name w --shared-dir . --data-dir w".split()]
        worker = cluster.start(*words)
        wait_until("it knows the masters", pathlib.Path("w/.quorate-masters").exists)
        worker.kill()
        first.running.kill()

        cluster.start(*words).says("registered")
