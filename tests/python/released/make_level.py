"""Makes the archive of what a master and an executor store at the newest level. `make-with-servers` runs this."""

import json
import pathlib
import sys

from cluster import Master
from example_store import ExampleStore
from fleet import Fleet
from members import b64, wait_until
from packing import ArchivedMaster, pack, save

PRINTED = [
    "kv list",
    "kv get key/0 --revision 2",
    "job list",
    "job export web",
    "job export resting",
    "job events web",
    "job export store",
    "job export once",
    "job events retried",
    "job events tried",
    "volume list",
    "collection list",
    "segment list",
    "segment garbage",
    "query-node list",
]


class OneMaster(Fleet):
    def new_master(self, node: int) -> Master:
        return ArchivedMaster()


def run_services(cluster: Fleet) -> None:
    """One with extension fields in two versions, one without tasks, one with a volume, and one with a canary."""
    options = {
        "update": {"order": "start-first", "healthy_for": "1s"},
        "disconnect": {"replace_after": "1h"},
        "placement": {"required": ["!spot"]},
    }
    for seconds in (1000, 2000):
        cluster.apply(id="web", type="service", command=f"exec sleep {seconds}", **options)
    wait_until("the stand-in is gone", lambda: len(cluster.json("job show web")["task_list"]) == 1)
    cluster.apply(id="resting", type="service", command="exec sleep 1000", tasks=0)

    command = 'echo started >>"$VOLUME_DATA/starts"; cat "$VOLUME_DATA/starts"; exec sleep 1000'
    options = {"volumes": ["data"], "readiness": {"command": "true"}, "update": {"healthy_for": "1s"}}
    cluster.apply(id="store", type="service", command=command, **options)

    for seconds in (1000, 2000):
        options = {"tasks": 2, "update": {"canaries": 1, "healthy_for": "1s"}}
        cluster.apply(id="tried", type="service", command=f"exec sleep {seconds}", **options)


def run_batch_jobs(cluster: Fleet) -> None:
    """One that succeeded when it was retried, and one that waits for the file `finish`."""
    cluster.apply(id="retried", command=f"test -e {cluster.place}/fixed", retry={"max_failures": 1}, code=1)
    pathlib.Path("fixed").touch()
    cluster("job retry retried --watch")

    command = f"until test -e {cluster.place}/finish; do sleep 0.1; done"
    cluster.apply("", id="once", command=command, on_interruption="fail", disconnect={"replace_after": "1h"})
    cluster.until("job show once", "online")


def put_with_request_id(master: Master) -> None:
    """The session remembers the response, and a digest of the request."""
    session = json.loads(master.request("/v1/sessions/open", json.dumps({"ttl_ms": 600_000}))[1])["session"]
    put = {"request_id": {"session": session, "sequence": 1, "lowest_open": 1}, "key": b64("once"), "value": b64("1")}
    status, response = master.request("/v1/key-value-store/put", json.dumps(put))
    assert status == 200, response
    save(pathlib.Path("put.json"), {"request": put, "response": json.loads(response)})


def store_rows(cluster: Fleet) -> None:
    """Rows 1 and 2 are in a merged segment on a query node. Only the row log has row 3."""
    cluster("collection create photos --field id:int64:key --field vector:float_vector:2 --channels 1")
    cluster("collection load photos --spread zone --load-timeout 1m")
    store = ExampleStore(cluster)
    store.start("compactor")
    assert store.rows() == []

    for row in (1, 2):
        store.insert(row)
        cluster("segment seal photos")
    wait_until("the merged segments are garbage", lambda: cluster("segment garbage").count(".npy") == 2, pause=0.25)

    store.insert(3)
    assert store.rows() == [1, 2, 3]


def main(file: pathlib.Path) -> None:
    with OneMaster() as cluster:
        master = cluster.start_master(cluster.masters[0], "--snapshot-entries", 100)
        cluster.until("-o json level show", '"level": 11')
        for number in range(120):
            cluster(f"kv put key/{number % 50} {f'{number},' * 100}")

        cluster.agent("lost").kill()
        cluster.until("doctor", "is lost")
        executor = cluster.agent("kept")

        run_services(cluster)
        run_batch_jobs(cluster)
        store_rows(cluster)
        put_with_request_id(cluster.masters[0])

        cluster("snapshot save saved.snapshot")
        save(pathlib.Path("printed.json"), {line: cluster.json(line) for line in PRINTED})
        master.kill()

        # Only the executor's data directory has this result.
        results = pathlib.Path("kept/results")
        before = results.read_bytes() if results.exists() else b""
        pathlib.Path("finish").touch()
        wait_until("the result is recorded", lambda: results.exists() and results.read_bytes() != before)
        executor.kill()

        pack(cluster.place, ["master-1", "kept", "saved.snapshot", "vectors", "printed.json", "put.json"], file)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).absolute())
