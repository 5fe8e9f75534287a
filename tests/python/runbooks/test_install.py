"""Follows install.md on five machines, each with its own network, host name, /etc and /var/lib."""

import concurrent.futures
import json
import os
import re
import shutil
import threading
from unittest import mock

import pytest
from cluster import Cluster
from joined import PATIENT
from members import run, wait_until
from programs import DOCS, PROGRAM

pytestmark = pytest.mark.stage("install")

SECTION = re.search(r"## Create the cluster\n(.*?)\n## ", (DOCS / "getting-started/install.md").read_text(), re.DOTALL)[
    1
]
INIT, JOIN_MASTER, JOIN_EXECUTOR, *CHECKS = re.findall(r"^quorate .*", SECTION, re.MULTILINE)
RESTORE = re.search(r"^runuser .*", (DOCS / "operations/backups.md").read_text(), re.MULTILINE)[0]
USERS = {"quorate": 64901, "quorate-agent": 64902, "quorate-worker": 64903}

# Stands in for systemd: it runs a unit's command as the unit's user, with the unit's directories.
SYSTEMCTL = r"""#!/bin/bash
set -e
key() { sed -n "s/^$1=//p" "/etc/systemd/system/$unit.service"; }
verb=$1 unit=$2
user=$(key User)
[ "$verb" = enable ] && exit
if [ "$verb" = stop ]; then
    kill "$(cat "/var/lib/$unit.pid")"
    exec flock "/var/lib/$unit.log" true
fi
for name in $(key StateDirectory); do install -d -m 0700 -o "$user" -g "$user" "/var/lib/$name"; done
exec >>"/var/lib/$unit.log" 2>&1 </dev/null
flock --nonblock 1 || exit 0
setpriv --reuid "$user" --regid "$user" --clear-groups $(key ExecStart | sed 's|^/usr/bin/||') &
echo $! >"/var/lib/$unit.pid"
"""


class Machine:
    """As after the installation of the package."""

    def __init__(self, cluster, number):
        self.name = f"machine-{number}"
        self.root = cluster.place / self.name
        (self.root / "lib").mkdir(parents=True)
        run("cp", "--archive", "/etc", self.root)
        for pattern, folder in [("*.toml", "etc/quorate"), ("*.service", "etc/systemd/system")]:
            (self.root / folder).mkdir(parents=True, exist_ok=True)
            for file in (DOCS / "deploy").glob(pattern):
                shutil.copy(file, self.root / folder)
        for name, line in [("passwd", "{0}:x:{1}:{1}::/:/usr/sbin/nologin\n"), ("group", "{0}:x:{1}:\n")]:
            with (self.root / "etc" / name).open("a") as file:
                file.writelines(line.format(*user) for user in USERS.items())

        mounts = f"mount --bind {self.root}/etc /etc && mount --bind {self.root}/lib /var/lib"
        script = f"{mounts} && hostname {self.name} && echo ready && exec sleep infinity"
        holder = cluster.spawn("unshare", "--net", "--mount", "--uts", "sh", "-c", script)
        holder.says("ready")
        self.process = holder.process.pid

        run(
            "ip",
            "link",
            "add",
            self.name,
            "up",
            "master",
            "switch",
            "type",
            "veth",
            "peer",
            "eth0",
            "netns",
            self.process,
        )
        self(f"ip link set lo up; ip link set eth0 up; ip address add 10.0.0.{number}/24 dev eth0")
        self("ip route add default via 10.0.0.254")

    def __call__(self, script):
        return run(
            "nsenter", "--target", self.process, "--net", "--mount", "--uts", "sh", "-ec", script, seconds=200
        ).stdout

    def json(self, line):
        return json.loads(self(f"quorate -o json {line}"))


@pytest.fixture
def machines():
    with Cluster(0) as cluster:
        cluster.place.chmod(0o755)
        shutil.copy(PROGRAM, cluster.place)
        (cluster.place / "systemctl").write_text(SYSTEMCTL)
        (cluster.place / "systemctl").chmod(0o755)
        run("ip", "link", "add", "switch", "up", "type", "bridge")

        with mock.patch.dict(os.environ, PATIENT, PATH=f"{cluster.place}:{os.environ['PATH']}"):
            yield [Machine(cluster, number) for number in range(1, 6)]
        for log in cluster.place.glob("*/lib/*.log"):
            print(f"--- {log}\n{log.read_text()[-1500:]}")
        for file in cluster.place.glob("*/lib/*.pid"):
            run("kill", "-9", file.read_text().strip(), check=False)


def write_until(stop, machine):
    count = 0
    while not stop.wait(0.2):
        count += 1
        machine(f"quorate kv put count {count}")
    return count


def tasks(machine):
    return [(it["executor"], it["epoch"], it["state"]) for it in machine.json("job show web")["task_list"]]


def await_two_renewals(machine):
    seen = {}

    def have_renewed():
        for node in machine.json("node list")["nodes"]:
            seen.setdefault(node["id"], set()).add(node["ends_wall_ms"])
        return all(len(ends) >= 3 for ends in seen.values())

    wait_until("two renewals of every node", have_renewed, seconds=180, pause=1)
    assert len(seen) == 6


def test_five_machines_join_renew_rotate_and_restore(machines):
    first, masters = machines[0], machines[:3]
    master_token, executor_token = re.findall(r"quorate-join-\S+", first(INIT))
    commands = [(it, JOIN_MASTER.replace("MASTER_TOKEN", master_token)) for it in masters[1:]]
    commands += [(it, JOIN_EXECUTOR.replace("EXECUTOR_TOKEN", executor_token)) for it in machines[3:]]
    commands += [(first, it) for it in CHECKS]
    said = "".join(machine(command) for machine, command in commands)

    assert 1 + len(commands) <= 8
    assert "masters that may fail: 1 of 3" in said and "is finished" in said
    first("quorate kv put kept yes")
    assert (
        first("runuser -u quorate-agent -- test -r /var/lib/quorate-credentials/key.pem || echo closed") == "closed\n"
    )

    first("quorate job submit --id web --type service --tasks 2 -- sleep 900; quorate ca lifetime 30s")
    before = wait_until("the tasks run", lambda: {it[2] for it in tasks(first)} == {"online"} and tasks(first))
    stop = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writes = pool.submit(write_until, stop, first)
        try:
            await_two_renewals(first)
            older = set((first.root / "lib/quorate-backups").iterdir())
            first("quorate ca rotate --wait 2m")
        finally:
            stop.set()
    assert writes.result() > 10 and tasks(first) == before
    assert first("quorate doctor --quiet") == ""

    # The new CA has made a backup due.
    (backup,) = wait_until("a backup", lambda: set((first.root / "lib/quorate-backups").glob("*.snapshot")) - older)
    first("quorate kv put later yes")
    for master in masters:
        master("systemctl stop quorate-server; mv /var/lib/quorate /var/lib/quorate.old")
        master("install -d -m 0700 -o quorate -g quorate /var/lib/quorate")
        master(RESTORE.replace("FILE", "/etc/quorate/server.toml").replace("backup.snapshot", str(backup)))
    for master in masters:
        master("systemctl start quorate-server")

    assert [it["key"] for it in first.json("kv list")["items"]] == ["count", "kept"]
    first(CHECKS[-1])
