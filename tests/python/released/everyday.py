"""Runs the everyday commands on a new cluster, and collects their exit codes and stdout."""

import pathlib
import shlex
from typing import Any

from fleet import Fleet
from members import run, wait_until
from programs import PROGRAM

FORMATS = ["table", "json"]
NEEDED_LEVEL = 10
# So that nothing depends on the machine.
EXECUTOR = ("--labels", "zone=a", "--resources", "cpu=2,memory=1GiB", "--cgroup", "off")

WEB = """id = "web"
type = "service"
command = "echo serving; exec sleep 1000"
environment = { COLOUR = "green" }
resources = { memory = "64MiB" }
ports = { http = 9100 }
update.healthy_for = "10ms"
"""
FILES = {
    "web.toml": WEB,
    "changed.toml": WEB.replace("green", "blue"),
    "wrong.toml": WEB + "colour = 1\n",
    "waits.toml": 'id = "waits"\ncommand = "true"\nplacement.required = ["gpu"]\n',
    "yearly.toml": 'id = "yearly"\ncommand = "true"\nschedule = { cron = "0 3 29 2 *" }\n',
    "fleet.toml": '[[machines]]\nname = "m"\ncount = 2\nresources = { cpu = 2, memory = "1GiB" }\n',
    "app.yaml": "hosts: [{port: 80, tls: true}]\nproxy: {timeout: 5s, ratio: 1.10, retries: 3, name: '007'}\n",
    "source.yaml": "source-id: orders\nfrom: { path: orders.log }\n",
    "task.yaml": "name: copy\nsources: [orders]\ntarget: copy\n",
}

KEYS = """
kv put app/a one | kv put app/b 'two words' | kv put app/a again | kv get app/a | kv get app/a --stale | kv get none
kv get app/ --prefix | kv get app/a --revision 2 | kv get | kv list | kv list app/ --keys-only | kv list none/
kv cas lock me --if-absent | kv cas lock you --if-absent | kv cas lock you --if-value me
kv txn --if lock value = you --put new 5 --else-get lock | kv txn --if lock value = me --put new 6 --else-get lock
kv delete new | kv delete new | kv delete app/ --prefix | kv put /_frame/x y | kv compact 3 | kv get app/a --revision 2
kv limits | lease grant 1h | lease list | lease show 1 | lease revoke 1 | lock build -- echo locked
lock build -- false | election leader nobody
config load app.yaml | config list | config get /hosts | config get proxy.ratio | config set proxy.timeout 6s
config list proxy | config delete proxy.name | config get proxy.name | config load none.yaml
"""
JOBS = """
project set reports --quota cpu=8,memory=16GiB --priority -10 | project list | project delete reports
project delete reports | job-type register counter -- /bin/true | job-type list | job-type delete counter
job list | job check web.toml | job check wrong.toml | job plan web.toml | job apply wrong.toml | job apply web.toml
job apply web.toml | job apply waits.toml | job apply yearly.toml | job submit --id no/id -- true
job submit --id done -- echo hello | job submit --id done -- true | job submit --id fails --max-failures 1 -- false
"""
SETTLED_JOBS = """
job list | job list --state finished | job show web | job show done | job show fails | job show waits | job show yearly
job show none | job watch done | job watch fails | job logs done | job logs web --task 0 | job logs none
job events web | job why waits | job export web | job plan changed.toml | job delete web | job rollback web
executor list | executor show kept | executor show 77 | executor remove 77 | doctor
job pause yearly | job resume yearly | job cancel waits | job watch waits | job delete waits | job delete --ended
executor drain kept --keep-running | executor undrain kept | executor remove 1
job apply changed.toml | job scale web 0 | job cancel yearly
simulate web.toml --fleet fleet.toml --lose m-1 | simulate wrong.toml --fleet fleet.toml
"""
CATALOG = """
collection create photos --field id:int64:key --field vector:float_vector:2 --channels 2 | collection list
collection create photos --field id:int64:key | collection show photos | collection show none
collection statistics photos | partition create photos old | partition list photos | partition drop photos old
segment list | segment seal photos | segment garbage | channel list photos | query-node list | participant list
collection load photos | collection release photos | collection drop photos | tenant create acme --query-nodes 2
tenant list | tenant show acme | tenant drop acme | id get | id get 1000 | tso get | tso show 471859200000000000
"""
MIGRATION = """
source create source.yaml | source create source.yaml | source list | worker list | task start task.yaml | task status
task pause copy | task resume copy | task status none | task stop copy | source disable orders | source delete orders
"""
CLUSTER = """
status | status --check | member list | member promote 9 | member remove 1 | member set-priority 1 2 | alarm list
alarm disarm | level show | level hold 99 | snapshot save saved | snapshot save saved | snapshot status saved
snapshot status none | version | no-such-command
"""
USERS = """
role add web | role add web | role grant web readwrite keys web/ | role grant web read jobs web- | role list
role grant web read nothing | role revoke web jobs web- | user add ann --role web --no-password | user list
user revoke ann web | user grant ann web | user delete ann | role delete web | limit set users --requests 2000
limit show | limit clear users | auth status | auth enable | user add root --role root --no-password | auth enable
kv get lock
"""
WITHOUT_MASTERS = "kv get lock --timeout 100ms | status --timeout 100ms"


class Recorder(Fleet):
    def __init__(self, output: str, flags: dict[str, str]) -> None:
        super().__init__()
        self.output = output
        self.more_flags = flags
        self.results: list[dict[str, Any]] = []

    def record(self, commands: str) -> None:
        program = ("env", f"QUORATE_ENDPOINTS={self.endpoints}", PROGRAM, "-o", self.output)
        for command in commands.strip().replace("\n", " | ").split(" | "):
            done = run(*program, *shlex.split(f"{command} {self.more_flags.get(command, '')}"), check=False)
            stdout = done.stdout.replace(str(self.place), ".")
            self.results.append({"command": command, "code": done.returncode, "stdout": stdout})

    def has_settled(self) -> bool:
        states = {job["id"]: job["state"] for job in self.json("job list")["jobs"]}
        web = self.json("job show web")
        return bool(
            (states["done"], states["fails"]) == ("finished", "failed")
            and not web["progress"]["rolling"]
            and web["health"] == "healthy"
            and web.get("usage")
        )


def results(output: str, flags: dict[str, str] | None = None) -> list[dict[str, Any]]:
    """`flags` are added to the commands that they are listed under."""
    with Recorder(output, flags or {}) as cluster:
        for name, text in FILES.items():
            pathlib.Path(name).write_text(text)

        (master,) = cluster.start_masters()
        cluster.until("status", "leader")
        wait_until("the feature level", lambda: cluster.masters[0].metric("quorate_feature_level") >= NEEDED_LEVEL)

        # Its lease ends while the commands run that need no executor.
        cluster.agent("lost", *EXECUTOR).kill()
        for commands in KEYS, CATALOG, MIGRATION:
            cluster.record(commands)

        cluster.until("doctor", "is lost")
        cluster.agent("kept", *EXECUTOR)
        cluster.record(JOBS)
        wait_until("the jobs settle", cluster.has_settled, pause=0.25)
        for commands in CLUSTER, SETTLED_JOBS, USERS:
            cluster.record(commands)

        master.kill()
        cluster.record(WITHOUT_MASTERS)
        return cluster.results
