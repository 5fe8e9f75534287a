"""The runbooks of docs/operations/recovery.md."""

import shutil

from machines import Installed, Machine, installed
from members import wait_until


def rejoin(cluster: Installed, node: int) -> None:
    """Starts a master with an empty directory, as its unit does, and gives it its vote."""
    machine = cluster.machines[node]
    machine.edit(f"node = {node}", f'node = {node}\njoin = "10.0.0.1:7701"')
    machine.start()
    cluster.promote(f"member promote {node}")


def newest_log(machine: Machine) -> str:
    return str(max(machine.data.glob("wal-*")))


def test_a_lost_disk() -> None:
    with installed() as cluster:
        cluster.machines[3].lose_disk()
        cluster.as_written("member replace 3")
        rejoin(cluster, 3)

        cluster.machines[1].stop()
        assert cluster.holds_its_key()


def test_a_majority_is_lost() -> None:
    with installed() as cluster:
        survivor = cluster.machines[1]
        wait_until("its copy", lambda: cluster.tries("kv get kept --stale --endpoints 10.0.0.1:7701").returncode == 0)
        cluster.machines[2].lose_disk()
        cluster.machines[3].lose_disk()
        survivor.stop()

        assert "nothing was changed" in cluster(f"recover --config {survivor.settings} --dry-run")
        cluster(f"recover --config {survivor.settings} --force-new-cluster --yes")
        survivor.start()
        for node in (2, 3):
            cluster(f"member add {node} --peer 10.0.0.{node}:7702 --client 10.0.0.{node}:7701")
            rejoin(cluster, node)

        assert cluster.voters() == [1, 2, 3] and cluster.holds_its_key()


def test_a_directory_is_verified_and_a_damaged_one_replaced() -> None:
    with installed() as cluster:
        machine = cluster.machines[3]
        machine.stop()
        assert "whole" in cluster(f"wal verify --data-dir {machine.data}")
        cluster(f"wal dump --data-dir {machine.data} --from 4 --to 6")
        cluster(f"wal repair --data-dir {machine.data} --dry-run")

        shutil.move(newest_log(machine), "gone")
        assert cluster.tries(f"wal verify --data-dir {machine.data}").returncode == 1
        assert cluster.tries(f"wal repair --data-dir {machine.data} --accept-loss").returncode == 1

        shutil.move(machine.data, "damaged")
        cluster.as_written("member replace 3")
        rejoin(cluster, 3)


def test_disk_space_is_made() -> None:
    with installed() as cluster:
        for machine in cluster.machines.values():
            machine.stop()
            machine.edit("reserve = 0", 'reserve = "1000000GiB"')
            machine.start()
        wait_until("the refusal", lambda: "no more room" in cluster.tries("kv put more yes").stderr)
        assert "space" in cluster.as_written("alarm list")
        cluster.as_written("job delete --ended")

        for machine in cluster.machines.values():
            machine.stop()
            machine.edit('reserve = "1000000GiB"', "reserve = 0")
            machine.start()
        cluster.as_written("alarm disarm")
        assert cluster.holds_its_key()


def test_a_master_whose_state_differed_is_replaced() -> None:
    with installed() as cluster:
        machine = cluster.machines[3]
        machine.stop()
        (machine.data / "differs").write_text("its state differs from that of the majority\n")
        assert "differs" in cluster.tries(f"recover --config {machine.settings} --force-new-cluster --yes").stderr

        shutil.move(machine.data, "for-the-report")
        cluster.as_written("member replace 3")
        rejoin(cluster, 3)


def test_a_damaged_snapshot_is_skipped() -> None:
    with installed() as cluster:
        machine = cluster.machines[3]
        machine.stop()
        machine.start("--snapshot-entries", "10")
        wait_until("a snapshot", lambda: cluster("kv put more yes") and list(machine.data.glob("snapshot-*[0-9]")))
        machine.stop()

        snapshot = max(machine.data.glob("snapshot-*[0-9]"))
        snapshot.write_bytes(snapshot.read_bytes()[:-9] + b"corrupted")
        assert cluster.tries(f"wal verify --data-dir {machine.data}").returncode == 1

        machine.start()
        machine.running.says("ERROR")
        cluster.machines[1].stop()
        assert cluster.holds_its_key()
