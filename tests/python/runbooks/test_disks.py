"""Damaged and full disks under real masters."""

import hashlib
import json
import os
import random

from cluster import Cluster
from members import b64, run, wait_until
from programs import PROGRAM

FLAGS = ("--value-memory", "1MiB", "--scrub-pause", "1s", "--scrub-rate", "1GiB")
PATIENT = ("--timing-election-min", "1s", "--timing-election-max", "2s", "--timing-disk-stall", "1900ms")
SEED = int(os.environ.get("QUORATE_SEED", "1"))


def value(key):
    return f"<{key}>" + hashlib.sha512(key.encode()).hexdigest() * 80


def succeeds(master, route, **body):
    return master.request(f"/v3/{route}", json.dumps(body))[0] == 200


def fill(master, keys):
    for key in keys:
        wait_until("a put", lambda key=key: succeeds(master, "kv/put", key=b64(key), value=b64(value(key))))


def prefix(text):
    return {"key": b64(f"{text}/"), "range_end": b64(f"{text}0")}


def flip(path, offset):
    with path.open("r+b") as file:
        byte = os.pread(file.fileno(), 1, offset)[0]
        os.pwrite(file.fileno(), bytes([byte ^ 1]), offset)


def newest_segment(data):
    return max(data.glob("wal-*"))


def first_values(data):
    """The newest file with the first key, which the newest checkpoint lists."""
    return max(path for path in data.glob("values-*") if b"<k/0>" in path.read_bytes())


def in_log(kind):
    def damage(data, draws):
        lines = map(json.loads, run(PROGRAM, "wal", "dump", "--data-dir", data, "-o", "json").stdout.splitlines())
        line = next(it for it in lines if it["kind"] == kind and it["file"] == newest_segment(data).name)
        flip(data / line["file"], line["offset"] + draws.randrange(8))

    return damage


def in_values(*parts):
    def damage(data, draws):
        path = first_values(data)
        content = path.read_bytes()
        bounds = [0, content.index(b"QRATVALS"), content.rindex(b"QRATVALS"), len(content)]
        for part in parts:
            flip(path, draws.randrange(bounds[part], bounds[part + 1]))

    return damage


def in_checkpoints(part):
    def damage(data, draws):
        for path in data.glob("snapshot-*"):
            flip(path, draws.choice(range(path.stat().st_size)[part]))

    return damage


def in_small_file(name):
    """Behind the number of the format: with another one, a file counts as that of another version."""
    return lambda data, draws: flip(data / name, draws.randrange(12, (data / name).stat().st_size))


DAMAGE = {
    **{f"the log's {kind}": in_log(kind) for kind in ("segment", "batch", "checkpoint", "entry", "hard-state")},
    "the newest segment": lambda data, _: newest_segment(data).unlink(),
    "a block of values": in_values(0),
    "an index": in_values(1),
    "its copy": in_values(2),
    "both": in_values(1, 2),
    "a value file": lambda data, _: first_values(data).unlink(),
    "the headers of checkpoints": in_checkpoints(slice(32)),
    "their chunks": in_checkpoints(slice(80, -32)),
    "their ends": in_checkpoints(slice(-8, None)),
    **{name: in_small_file(name) for name in ("identity", "founded", "identity.copy")},
    "the note of the newest segment": lambda data, draws: flip(data / "begun", draws.randrange(8, 40)),
}


def contents(master):
    """The hash of the keys, and all values as this master's own files have them."""
    status, text = master.request("/v3/kv/range", json.dumps({**prefix("k"), "serializable": True}))
    return status == 200 and (master.call("maintenance/hashkv")["hash"], json.loads(text).get("kvs"))


def test_each_kind_of_damage_heals_and_ends_with_equal_hashes():
    draws = random.Random(SEED)
    with Cluster(3, *FLAGS, *PATIENT) as cluster:
        cluster.start_masters()
        fill(cluster.masters[0], [f"k/{number}" for number in range(100)])

        for name, damage in draws.sample(list(DAMAGE.items()), len(DAMAGE)):
            master = draws.choice(cluster.masters)
            for number in range(4):
                fill(master, [f"k/{name}/{number}"])
                wait_until("a read", lambda master=master: succeeds(master, "kv/range", key=b64("-")))

            expected = wait_until("all values", lambda master=master: contents(master))
            master.running.process.terminate()
            master.running.process.wait()
            damage(cluster.place / master.name, draws)

            cluster.start_master(master)
            for each in cluster.masters:
                wait_until(f"equal copies after damage to {name}", lambda it=each, to=expected: contents(it) == to)


def test_etcds_runbook_leaves_no_deleted_value_in_a_file():
    with Cluster(1, *FLAGS) as cluster:
        cluster.start_masters()
        (master,) = cluster.masters
        fill(master, [f"{'k' if number % 5 else 'secret'}/{number}" for number in range(200)])

        def stored():
            return b"".join(path.read_bytes() for path in (cluster.place / master.name).glob("values-*"))

        revision = master.call("kv/deleterange", **prefix("secret"))["header"]["revision"]
        master.call("kv/compaction", revision=revision)
        master.call("maintenance/defragment")

        assert b"<secret/" not in stored()
        assert b"<k/1>" in stored()
        assert len(master.call("kv/range", **prefix("k"), revision=revision)["kvs"]) == 160


def test_a_loss_is_an_alarm_until_it_is_accepted():
    with Cluster(1, *FLAGS) as cluster:
        cluster.start_masters()
        (master,) = cluster.masters
        data = cluster.place / master.name
        fill(master, [f"k/{number}" for number in range(100)])
        master.call("maintenance/defragment")

        flip(first_values(data), 100)
        wait_until("the alarm", lambda: "ALARM CORRUPT" in master.request("/health")[1])
        assert "k/0" in run(PROGRAM, "--endpoints", master.client, "status", check=False).stdout
        master.running.kill()

        recover = (PROGRAM, "recover", "--data-dir", data, "--node", 1)
        dry = run(*recover, "--dry-run", check=False)
        real = run(*recover, "--force-new-cluster", "--yes", check=False)
        assert (dry.returncode, dry.stdout, dry.stderr) == (1, real.stdout, real.stderr)
        assert "lost key: k/0\n" in dry.stdout

        run(*recover, "--force-new-cluster", "--yes", "--accept-loss")
        cluster.start_master(master)
        wait_until("health", lambda: master.request("/health")[0] == 200)
        assert len(contents(master)[1]) == 99


def test_damage_to_the_last_acknowledged_write_heals():
    with Cluster(3, *PATIENT) as cluster:
        cluster.start_masters()
        fill(cluster.masters[0], ["k/0"])
        damaged, other = (it for it in cluster.masters if not it.metric("etcd_server_is_leader"))

        # This put is committed by the acknowledgement of the master that then loses it.
        other.running.kill()
        fill(damaged, ["k/last"])
        damaged.running.kill()
        segment = newest_segment(cluster.place / damaged.name)
        flip(segment, segment.read_bytes().index(b"<k/last>"))

        cluster.start_master(other)
        cluster.start_master(damaged).says("the data directory is rebuilt")
        assert len(wait_until("both keys", lambda: contents(damaged))[1]) == 2
