"""The cluster fixture: masters in a temporary directory, and all other processes that end with them.

A suite derives from it to add the words of its subject, such as certificates or workers.
"""

import contextlib
import pathlib
import tempfile
from types import TracebackType
from typing import Self

from members import READY, Member, Running, wait_until
from programs import PROGRAM

# How much of each process's output a failure shows.
OUTPUT_CHARACTERS = 1500


class Master(Member):
    """The addresses of one master, and its process once that is started."""

    def __init__(self, node: int) -> None:
        super().__init__(f"m{node}")
        self.node = node
        self.peer_port = int(self.peer.rpartition(":")[2])
        self.client = f"127.0.0.1:{self.port}"
        self.probes = Member(f"probes of {self.name}")


class Cluster(contextlib.ExitStack):
    """Leaving its `with` block kills every process, and removes the directory. A failure shows their output."""

    def __init__(self, size: int, *flags: object, program: pathlib.Path = PROGRAM) -> None:
        super().__init__()
        self.program = program
        self.flags = flags
        self.masters = [self.new_master(node) for node in range(1, size + 1)]
        self.processes: list[Running] = []

        # Tasks of a killed executor may still write while the directory is removed.
        self.place = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))

    def new_master(self, node: int) -> Master:
        return Master(node)

    @property
    def endpoints(self) -> str:
        return ",".join(master.client for master in self.masters)

    def work_inside(self) -> None:
        """Makes the cluster's directory the current one, until the cluster ends."""
        self.enter_context(contextlib.chdir(self.place))

    def spawn(self, *words: object) -> Running:
        """Starts a process that ends with the cluster."""
        running = self.enter_context(Running(*words))
        self.processes.append(running)
        return running

    def server(self, master: Master) -> list[object]:
        """The arguments that run the program as this master."""
        members = ",".join(f"{it.node}=127.0.0.1:{it.peer_port}/{it.client}" for it in self.masters)
        data = self.place / master.name
        return ["server", "--node", master.node, "--members", members, "--data-dir", data, *self.flags]

    def start_master(self, master: Master, *flags: object) -> Running:
        master.running = self.spawn(self.program, *self.server(master), *flags)
        return master.running

    def start_masters(self) -> list[Running]:
        return [self.start_master(master) for master in self.masters]

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        super().__exit__(kind, error, trace)

        for running in self.processes:
            output = running.output()
            if error:
                error.add_note(f"--- {running.process.args}\n{output[-OUTPUT_CHARACTERS:]}")
            else:
                assert "panicked at" not in output, f"{running.process.args}:\n{output}"


class EtcdCluster(Cluster):
    """Members that take etcd's flags: `program` is Quorate or a real etcd, and runs under the name `etcd`.

    Entering its `with` block starts them, and waits until they serve.
    """

    def __init__(self, program: pathlib.Path, size: int, *flags: object) -> None:
        super().__init__(size, *flags, program=program)
        self.members = self.masters
        self.program = self.place / "etcd"
        self.program.symlink_to(program.resolve())

    def server(self, master: Member) -> list[object]:
        initial = ",".join(f"{other.name}={other.peer}" for other in self.members)
        return [
            *("--name", master.name, "--data-dir", self.place / master.name, "--initial-cluster", initial),
            *("--listen-client-urls", master.url, "--advertise-client-urls", master.url),
            *("--listen-peer-urls", master.peer, "--initial-advertise-peer-urls", master.peer),
            *self.flags,
        ]

    start = Cluster.start_master

    def urls(self) -> str:
        return ",".join(member.url for member in self.members)

    def leader(self) -> Member:
        up = [member for member in self.members if member.running.process.poll() is None]
        return wait_until("a leader", lambda: next((it for it in up if it.metric("etcd_server_is_leader")), None))

    def follower(self) -> Member:
        leader = self.leader()
        return next(member for member in self.members if member is not leader)

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            for running in self.start_masters():
                running.says(READY)
            on_failure.pop_all()
        return self
