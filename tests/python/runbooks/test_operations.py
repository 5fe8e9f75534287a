"""The runbooks of docs/operations/maintenance.md."""

import shutil

from machines import Installed, installed
from members import wait_until


def test_status_says_at_once_who_is_missing_before_the_cluster_has_begun() -> None:
    with Installed() as cluster:
        cluster.machines[1].start()
        assert "unreachable" in cluster("status --endpoints 10.0.0.1:7701 --timeout 1h")


def test_a_master_is_added_put_in_the_place_of_another_and_removed() -> None:
    with installed() as cluster:
        cluster.as_written("certs issue certs master --renew --hosts 10.0.0.1,10.0.0.2,10.0.0.3,10.0.0.4")
        assert "--tls-cert" in cluster.as_written("member add 4 --peer 10.0.0.4:7702 --client 10.0.0.4:7701")
        new = cluster.machine(4)
        new.edit("node = 4", 'node = 4\njoin = "10.0.0.1:7701"')
        new.start()
        cluster.promote("member promote 4 --instead-of 2")
        cluster.machines[2].stop()
        assert cluster.voters() == [1, 3, 4]

        new.stop()
        new.edit('join = "10.0.0.1:7701"', "")
        new.start()
        cluster("member remove 3")
        cluster.machines[3].stop()
        assert cluster.voters() == [1, 4] and cluster.holds_its_key()


def test_masters_move_to_other_addresses_even_the_last_one() -> None:
    with installed() as cluster:
        third = cluster.machines[3]
        third.stop()
        cluster("member update 3 --peer 10.0.0.3:7712 --client 10.0.0.3:7711")
        third.edit('"10.0.0.3:7702", client = "10.0.0.3:7701"', '"10.0.0.3:7712", client = "10.0.0.3:7711"')
        third.start()
        # The leader rejects the removal until it has heard from master 3, which this read waits for.
        cluster("kv get kept --endpoints 10.0.0.3:7711")
        cluster.as_written("member remove 2")
        cluster.machines[2].stop()
        cluster("member remove 1")
        cluster.machines[1].stop()

        cluster("member update 3 --peer 10.0.0.3:7722 --client 10.0.0.3:7721 --endpoints 10.0.0.3:7711")
        third.stop()
        settings = [line for line in third.settings.read_text().splitlines() if not line.startswith(("1 =", "2 ="))]
        third.settings.write_text("\n".join(settings).replace(":7712", ":7722").replace(":7711", ":7721"))
        third.start()
        assert cluster("kv get kept --endpoints 10.0.0.3:7721").strip() == "yes"


def test_leadership_is_moved_and_preferred() -> None:
    with installed() as cluster:

        def leader() -> int:
            return next(member["id"] for member in cluster.json("member list")["members"] if member["is_leader"])

        before = leader()
        cluster.as_written("member transfer-leader")
        assert leader() != before

        cluster.as_written("member set-priority 2 -1")
        cluster("member set-priority 3 5")
        wait_until("master 3 leads", lambda: leader() == 3)


def test_the_steps_of_an_upgrade_and_a_downgrade() -> None:
    with installed() as cluster:
        newest = cluster.json("level show")["level"]
        cluster.as_written("snapshot save before.snapshot")
        cluster(f"level hold {newest - 1}")

        for machine in cluster.machines.values():
            machine.stop()
            machine.start()
            assert cluster.holds_its_key()
        assert cluster.json("level show")["level"] == newest - 1

        cluster.as_written("level release")
        wait_until("the newest level", lambda: cluster.json("level show")["level"] == newest)


def test_executors_are_checked_drained_and_removed_under_a_job() -> None:
    with installed() as cluster:
        first = cluster.executor("first")
        assert "right" in cluster(f"agent --check --config {first.settings}")
        second = cluster.executor("second", 7801)
        cluster("job submit --id web --type service --tasks 2 -- sleep 600")

        cluster.as_written("executor drain 2 --wait")
        cluster.as_written("executor undrain 2")
        cluster.as_written("executor remove 2")
        second.running.says("was removed")

        for line in ("job show web", "job logs web --task 0", "job cancel web --watch", "job delete --ended"):
            cluster.as_written(line)
        first.edit("executor.pem", "ca.pem")
        assert cluster.tries(f"agent --check --config {first.settings}").returncode == 2


def test_a_backup_becomes_a_new_cluster_with_its_logins() -> None:
    with installed() as cluster:
        cluster.executor()
        cluster.as_written("snapshot save backup.snapshot")
        cluster.as_written("snapshot status backup.snapshot")
        cluster.machines[3].edit("node = 3", 'node = 3\njoin = "10.0.0.1:7701"')

        for machine in cluster.machines.values():
            machine.stop()
            shutil.rmtree(machine.data)
            cluster(f"snapshot restore backup.snapshot --config {machine.settings}")
        for machine in cluster.machines.values():
            machine.start()

        assert cluster.holds_its_key() and cluster.json("auth status")["enabled"]
        cluster("job submit --watch -- true")
