"""Masters for the tests of the Python client and of its example."""

import contextlib
import subprocess
from collections.abc import Iterator

import quorate
from cluster import Cluster, Master
from members import SOON, run, wait_until

# A busy machine must not fail a call.
PATIENT = quorate.Patience(total=SOON)
# The first feature level with identities of query nodes, and ticks of collections.
LEVEL = 11


class Serving(Cluster):
    def __init__(self, size: int) -> None:
        super().__init__(size)
        self.client = self.enter_context(quorate.Client(self.endpoints, patience=PATIENT))

    def leader(self) -> Master:
        node = wait_until("a leader", lambda: self.client.call("v1/cluster/leader")["leader"])
        return self.masters[node - 1]

    def quorate(self, *words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        return run(self.program, "--endpoints", self.endpoints, "--timeout", f"{SOON}s", *words, check=check)


@contextlib.contextmanager
def serving(size: int) -> Iterator[Serving]:
    with Serving(size) as cluster:
        cluster.start_masters()
        for master in cluster.masters:
            wait_until("a master serves", lambda it=master: it.request("/readyz")[0] == 200)
            wait_until(f"feature level {LEVEL}", lambda it=master: it.metric("quorate_feature_level") >= LEVEL)

        yield cluster
        # While the masters still run.
        cluster.client.close()
