"""Makes the archive of a cluster from `init` and `join` that runs an application. `make-with-servers` runs this."""

import json
import os
import pathlib
import signal
import sys

from cluster import Cluster
from members import run, wait_until
from packing import CLIENT_PORT, pack, save
from programs import SHARD_MANAGER
from test_backups import PRIVATE, PUBLIC

PRINTED = ["ca status", "role list", "user list", "application status", "application query 0"]


def quorate(line: str) -> str:
    return run(SHARD_MANAGER, *line.split()).stdout


def kill(process: str) -> None:
    pid = pathlib.Path(f"one/{process}.pid")
    os.kill(int(pid.read_text()), signal.SIGKILL)
    pid.unlink()


def encrypted_backups() -> list[pathlib.Path]:
    return list(pathlib.Path("one/server-backups").glob("*.age"))


def main(file: pathlib.Path) -> None:
    with Cluster(0) as cluster:
        cluster.work_inside()
        quorate(f"init --dir one --address 127.0.0.1 --name one --port {CLIENT_PORT}")
        os.environ["QUORATE_CREDENTIALS"] = "one/admin"
        quorate(f"join {quorate('token create executor')} --dir one --name one")
        quorate('application call {"grow":2}')

        # After a restart with these settings, the master soon takes an encrypted backup.
        kill("server")
        settings = pathlib.Path("one/server.toml")
        plain = settings.read_text()
        settings.write_text(plain.replace("[backup]", f'[backup]\nrecipients = ["{PUBLIC}"]\nevery = "1m"'))
        master = cluster.spawn(SHARD_MANAGER, "server", "--config", settings)
        wait_until("an encrypted backup", encrypted_backups, seconds=120)

        # The server `a` gets both shards, and a lease that is still running when the master is killed.
        quorate('application call {"heartbeat":"a"}')
        printed = {line: json.loads(quorate(f"-o json {line}")) for line in PRINTED}
        master.kill()
        kill("agent")
        assert printed["application status"]["timers"] == 1, printed

        save(pathlib.Path("printed.json"), printed)
        save(pathlib.Path("place.json"), str(cluster.place))
        pathlib.Path("backup-key.txt").write_text(PRIVATE)
        for log in pathlib.Path("one").glob("*.log"):
            log.unlink()
        pack(cluster.place, ["one", "printed.json", "place.json", "backup-key.txt"], file)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).absolute())
