"""A cluster whose members are far apart."""

import pathlib
import sys

from cluster import EtcdCluster
from members import PORTS, Member

# In each direction. A change at a follower crosses four times.
DELAY_SECONDS = 0.025
RELAY = pathlib.Path(__file__).with_name("relay.py")


class DistantCluster(EtcdCluster):
    """Each member listens for its peers behind a relay that delays all bytes."""

    def server(self, master: Member) -> list[object]:
        hidden = next(PORTS)
        self.spawn(sys.executable, RELAY, master.peer.rpartition(":")[2], hidden, DELAY_SECONDS).says("relays")

        words = super().server(master)
        words[words.index("--listen-peer-urls") + 1] = f"http://127.0.0.1:{hidden}"
        return words
