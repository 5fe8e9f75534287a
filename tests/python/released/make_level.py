"""Makes the archive of what feature level 10 stores for the first time. `make-with-servers` runs this."""

import pathlib
import sys

from cluster import Master
from example_store import ExampleStore
from fleet import Fleet
from members import wait_until
from packing import ArchivedMaster, pack, save

PRINTED = [
    "kv list",
    "kv get key/0 --revision 2",
    "job list",
    "job export web",
    "job export resting",
    "job events web",
    "collection list",
    "segment list",
    "segment garbage",
    "query-node list",
]


class OneMaster(Fleet):
    def new_master(self, node: int) -> Master:
        return ArchivedMaster()


def run_services(cluster: Fleet) -> None:
    """One with tails in two versions, one without tasks, and an executor that is lost."""
    cluster.agent("lost").kill()
    cluster.until("doctor", "is lost")
    cluster.agent("kept")

    options = {
        "update": {"order": "start-first", "healthy_for": "1s"},
        "disconnect": {"replace_after": "1h"},
        "placement": {"required": ["!spot"]},
    }
    for seconds in (1000, 2000):
        cluster.apply(id="web", type="service", command=f"exec sleep {seconds}", **options)
    wait_until("the stand-in is gone", lambda: len(cluster.json("job show web")["task_list"]) == 1)
    cluster.apply(id="resting", type="service", command="exec sleep 1000", tasks=0)


def store_rows(cluster: Fleet) -> None:
    """Rows 1 and 2 are in a merged segment on a query node. Only the row log has row 3."""
    cluster("collection create photos --field id:int64:key --field vector:float_vector:2 --channels 1")
    cluster("collection load photos")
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
        cluster.until("-o json level show", '"level": 10')
        for number in range(120):
            cluster(f"kv put key/{number % 50} {f'{number},' * 100}")

        run_services(cluster)
        store_rows(cluster)

        cluster("snapshot save saved.snapshot")
        save(pathlib.Path("printed.json"), {line: cluster.json(line) for line in PRINTED})
        master.kill()
        pack(cluster.place, ["master-1", "saved.snapshot", "vectors", "printed.json"], file)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).absolute())
