"""Real masters with the default settings, whose disks are all slow."""

import pytest
from cluster import Cluster
from members import run, wait_until
from programs import PROGRAM
from slow_disk import with_slow_syncs


@pytest.mark.parametrize("sync_ms", [250, 1000])
def test_slow_disks_cost_no_leader_lock_or_task_and_a_killed_leader_is_replaced(sync_ms):
    with Cluster(3) as cluster:
        cluster.program = with_slow_syncs(PROGRAM, sync_ms, cluster.place)
        cluster.start_masters()
        client = (PROGRAM, "--endpoints", cluster.endpoints, "--timeout", "120s")
        run(*client, "kv", "put", "first", "1", seconds=150)

        starts = cluster.place / "starts"
        cluster.spawn(PROGRAM, "--endpoints", cluster.endpoints, "agent", "--data-dir", cluster.place / "agent")
        run(*client, "job", "submit", "--type", "service", "--", "sh", "-c", f"echo $$ >>{starts}; exec sleep 999")
        task = wait_until("the task", lambda: starts.exists() and starts.read_text(), seconds=60)

        # Two renewals that each wait for the disk would outlast this lease.
        held = cluster.place / "held"
        lock = cluster.spawn(*client, "lock", "--ttl", "3s", "l", "--", "sh", "-c", f"touch {held}; exec sleep 999")
        wait_until("the lock", held.exists, seconds=60)

        (leader,) = (it for it in cluster.masters if it.metric("etcd_server_is_leader"))
        term = leader.call("maintenance/status")["raftTerm"]
        for number in range(6):
            run(*client, "kv", "put", "key", number)
        assert leader.call("maintenance/status")["raftTerm"] == term
        assert starts.read_text() == task
        assert lock.process.poll() is None, lock.output()

        leader.running.kill()
        run(*client, "kv", "put", "last", "1")
