"""A cluster of the last release moves its values into files while it is written to, and goes back."""

import json

import pytest
from cluster import Cluster
from members import SOON, run, wait_until
from programs import PROGRAM, RELEASED

pytestmark = pytest.mark.stage("interfaces")

# The last feature level at which all values are in memory.
OLD_LEVEL = 8
KEYS = 2_000
LOAD = f"--prefix load/ --key-space {KEYS} --value-size 4096 --clients 8"


def test_a_rolling_upgrade_and_downgrade_under_load_lose_nothing(monkeypatch):
    with Cluster(3, program=RELEASED) as cluster:

        def ask(line):
            return run(PROGRAM, *line.split(), "--endpoints", cluster.endpoints, "-o", "json", seconds=300).stdout

        def all_at(level):
            shown = json.loads(ask("level show"))
            return [master["data_level"] for master in shown["masters"]] == [level] * 3

        def replace_programs(program):
            cluster.program = program
            for master in cluster.masters:
                master.running.process.terminate()
                assert master.running.process.wait(SOON) == 0
                cluster.start_master(master)
                wait_until("it is ready", lambda master=master: master.request("/readyz")[0] == 200)

        cluster.start_masters()
        ask(f"level hold {OLD_LEVEL}")
        wait_until("the old level", lambda: all_at(OLD_LEVEL))

        ask(f"bench put {LOAD} --in-order --count {KEYS} --warm-up 0s")
        ask(f"bench put {LOAD.replace('load/', 'kept/')} --in-order --count {KEYS} --warm-up 0s")
        kept = ask("kv list kept/")

        load = cluster.spawn(
            PROGRAM, *f"bench put {LOAD} --rate 200 --duration 1h".split(), "--endpoints", cluster.endpoints
        )
        monkeypatch.setenv("QUORATE_VALUE_MEMORY", "1MiB")
        replace_programs(PROGRAM)
        ask("level release")
        wait_until(
            "value files", lambda: all(any((cluster.place / it.name).glob("values-*")) for it in cluster.masters)
        )
        replace_programs(PROGRAM)
        assert json.loads(ask("kv list kept/"))["items"] == json.loads(kept)["items"]

        # The command waits until each master has written a snapshot of all values.
        ask(f"level hold {OLD_LEVEL} --timeout 4m")
        assert all_at(OLD_LEVEL)
        monkeypatch.delenv("QUORATE_VALUE_MEMORY")
        replace_programs(RELEASED)
        assert json.loads(ask("kv list kept/"))["items"] == json.loads(kept)["items"]

        assert load.output().rstrip().endswith(" 0 errors"), load.output()
