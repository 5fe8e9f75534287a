"""Makes the archive of a directory that the program has taken over from a real etcd. `make-with-servers` runs this."""

import pathlib
import sys

from members import Member, b64
from packing import pack, save
from programs import PROGRAM
from swapping import Session, add_users, stop
from takeover import OneMember, seen

# Long enough to outlast any test. A start gives a lease its full time again.
LEASE_SECONDS = 3600


def write(member: Member, by: str, lease: int) -> None:
    """Keys with several versions, a deleted one, a large one, a transaction and a lease, by two users."""
    root = Session(member, "root")
    for number in range(12):
        root.call("kv/put", key=b64(f"key/{number % 5}"), value=b64(f"{by} {number}"))

    root.call("kv/deleterange", key=b64("key/0"))
    root.call("kv/put", key=b64(f"large/{by}"), value=b64(by * 2000))
    Session(member, "alice").call("kv/put", key=b64("a/grün"), value=b64(f"{by} ☃"))

    puts = [{"request_put": {"key": b64(f"pair/{side}"), "value": b64(by)}} for side in ("left", "right")]
    root.call("kv/txn", success=puts)

    root.call("lease/grant", ID=lease, TTL=LEASE_SECONDS + lease)
    root.call("kv/put", key=b64(f"leased/{lease}"), value=b64(by), lease=lease)


def main(file: pathlib.Path) -> None:
    with OneMember() as cluster:
        (member,) = cluster.members
        root = Session(member, "root")

        add_users(member)
        write(member, "early", lease=1)
        root.call("kv/compaction", revision=10)
        write(member, "etcd", lease=2)
        save(cluster.place / "etcd.json", seen(member))
        stop(member)

        cluster.start_all(PROGRAM)
        write(member, "quorate", lease=3)
        root.call("lease/revoke", ID=1)
        root.call("auth/user/add", name="bob", password="set under Quorate")
        root.call("auth/user/grant", user="bob", role="team")
        save(cluster.place / "quorate.json", seen(member))
        member.running.kill()

        pack(cluster.place, [member.name, "etcd.json", "quorate.json"], file)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).absolute())
