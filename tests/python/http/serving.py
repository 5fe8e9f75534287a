"""Masters for the tests of the Python client and of its example."""

import contextlib
from collections.abc import Iterator

import quorate
from cluster import Cluster, Master
from members import SOON, wait_until

# A busy machine must not fail a call.
PATIENT = quorate.Patience(total=SOON)
# The first feature level with channels and routes.
LEVEL = 10


class Serving(Cluster):
    def __init__(self, size: int) -> None:
        super().__init__(size)
        self.client = self.enter_context(quorate.Client(self.endpoints, patience=PATIENT))

    def leader(self) -> Master:
        node = wait_until("a leader", lambda: self.client.call("v1/cluster/leader")["leader"])
        return self.masters[node - 1]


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
