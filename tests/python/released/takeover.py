"""The member of etcd whose directory Quorate has taken over, for the archive of that and for its tests."""

import json
from typing import Any

from cluster import Master
from members import Member
from packing import ArchivedMaster
from swapping import RELEASES, Session, Swappable, everything


class OneMember(Swappable):
    def __init__(self) -> None:
        # With few entries between snapshots, etcd's database is behind its log.
        super().__init__(RELEASES[0], 1, "--snapshot-count=40")

    def new_master(self, node: int) -> Master:
        return ArchivedMaster()


def seen(member: Member) -> Any:
    """All that clients can see, in the form that it has in a file."""
    members = Session(member, "root").call("cluster/member/list")["members"]
    return json.loads(json.dumps({**everything(member), "members": members}))
