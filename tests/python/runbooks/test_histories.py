"""The section "Two histories" of docs/operations/recovery.md, under `quorate etcd`."""

from cluster import EtcdCluster
from members import PATIENT, READY, SOON, b64, wait_until
from programs import PROGRAM


def test_old_members_of_an_etcd_exit_after_a_forced_new_cluster() -> None:
    with EtcdCluster(PROGRAM, 3, *PATIENT) as cluster:
        survivor, *lost = cluster.members
        for member in cluster.members:
            wait_until("its first members", (cluster.place / member.name / "founded").exists)
        for member in cluster.members:
            member.running.kill()
        cluster.start(survivor, "--force-new-cluster").says(READY)

        def old_members_exit() -> None:
            for running in [cluster.start(member) for member in lost]:
                assert running.process.wait(SOON) == 1 and "is fenced" in running.output()

        old_members_exit()
        survivor.call("kv/put", key=b64("later"))
        survivor.running.kill()
        old_members_exit()
