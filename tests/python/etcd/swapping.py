"""Runs etcd and Quorate in turns on the same directories, and reads everything that a client can see of either."""

import hashlib
import http.client
import json
import os
import pathlib
import random
import signal
import subprocess
from typing import Any

from cluster import EtcdCluster
from etcdctl import distro
from members import READY, SOON, Member, Running, b64, run
from programs import PROGRAM, TOOLS

# The folders with the programs of Debian's etcd and of 3.5.1. ETCD_RELEASES names more, by colons.
MORE_RELEASES = [pathlib.Path(folder) for folder in os.environ.get("ETCD_RELEASES", "").split(":") if folder]
RELEASES = [TOOLS / "etcd/usr/bin", distro("etcd").parent, *MORE_RELEASES]
EVERYTHING = {"key": b64("\0"), "range_end": b64("\0")}
PASSWORDS = {"root": "of root", "alice": "grün"}


class Swappable(EtcdCluster):
    """Members that begin as a real etcd."""

    def __init__(self, release: pathlib.Path, size: int, *flags: object) -> None:
        super().__init__(release / "etcd", size, "--bcrypt-cost=4", *flags)
        self.release = release

    def use(self, program: pathlib.Path) -> None:
        self.program.unlink()
        self.program.symlink_to(program.resolve())

    def start_all(self, program: pathlib.Path, *flags: object) -> None:
        self.use(program)
        for running in [self.start(member, *flags) for member in self.members]:
            running.says(READY)

    def start_quorate(self, member: Member) -> Running:
        self.use(PROGRAM)
        return self.start(member)

    def rehearse(self, member: Member, *flags: object, **variables: object) -> subprocess.CompletedProcess[str]:
        environment = (f"{name}={text}" for name, text in variables.items())
        return run("env", *environment, PROGRAM, "etcd", "--check", *self.server(member), *flags, check=False)

    def stop_all(self) -> None:
        for member in self.members:
            stop(member)

    def directory(self, member: Member) -> pathlib.Path:
        return self.place / member.name

    def etcdctl(self, *words: object) -> str:
        return run(self.release / "etcdctl", "--endpoints", self.members[0].url, *words).stdout

    def etcdutl(self, *words: object) -> str:
        """Before etcd 3.5, `etcdctl` has these commands."""
        tool = self.release / "etcdutl"
        return run(tool if tool.exists() else self.release / "etcdctl", *words).stdout

    def restore(self, backup: pathlib.Path, *flags: object) -> None:
        """The steps of etcd's page on disaster recovery. The old directories are kept under other names."""
        initial = ",".join(f"{it.name}={it.peer}" for it in self.members)
        for member in self.members:
            directory = self.directory(member)
            directory.rename(directory.with_name(f"{member.name}-{len(self.processes)}"))
            own = ("--name", member.name, "--data-dir", directory, "--initial-advertise-peer-urls", member.peer)
            self.etcdutl("snapshot", "restore", backup, "--initial-cluster", initial, *own, *flags)


def stop(member: Member) -> None:
    member.running.process.send_signal(signal.SIGTERM)
    member.running.process.wait(SOON)


def error_in(output: str) -> str:
    return next((line for line in output.splitlines() if line.startswith("error")), output)


def failed_start(cluster: Swappable, member: Member) -> str:
    running = cluster.start_quorate(member)
    assert running.process.wait(SOON) == 1
    return error_in(running.output())


def refusal(cluster: Swappable, member: Member) -> str:
    """Why a member does not start. Its rehearsal, beside its etcd if that still runs, must say the same."""
    rehearsal = cluster.rehearse(member)
    stop(member)
    error = failed_start(cluster, member)

    assert (rehearsal.returncode, error_in(rehearsal.stderr)) == (1, error)
    return error


def checksums(directory: pathlib.Path) -> dict[pathlib.Path, bytes]:
    """Of the files in etcd's `member`, but for the one that Quorate adds there."""
    files = (path for path in directory.rglob("*") if path.is_file() and path != directory / "taken-over")
    return {path: hashlib.file_digest(path.open("rb"), "sha1").digest() for path in files}


class Session:
    """Calls of one user. Each logs in anew, because a change of users may end a token."""

    def __init__(self, member: Member, user: str) -> None:
        self.member = member
        self.user = user

    def headers(self) -> dict[str, str]:
        login = json.dumps({"name": self.user, "password": PASSWORDS[self.user]})
        status, text = self.member.request("/v3/auth/authenticate", login)
        assert status == 200 or "not enabled" in text, text
        return {"Authorization": json.loads(text)["token"]} if status == 200 else {}

    def tries(self, route: str, **body: object) -> tuple[int, Any]:
        status, text = self.member.request(f"/v3/{route}", json.dumps(body), **self.headers())
        return status, json.loads(text)

    def call(self, route: str, **body: object) -> Any:
        status, answer = self.tries(route, **body)
        assert status == 200, f"{route}: {answer}"
        return answer

    def events(self, first: int, last: int) -> list[Any]:
        """The events of these revisions."""
        watch = {"create_request": {**EVERYTHING, "start_revision": first, "prev_kv": True}}
        connection = http.client.HTTPConnection("127.0.0.1", self.member.port, timeout=SOON)
        connection.request("POST", "/v3/watch", json.dumps(watch), self.headers())

        events: list[Any] = []
        with connection.getresponse() as lines:
            while not events or int(events[-1]["kv"]["mod_revision"]) < last:
                result = json.loads(lines.readline())["result"]
                assert not result.get("canceled"), result
                events += result.get("events", [])
        return events


class Reader(Session):
    """Calls of one user while no user changes. They share one login."""

    def __init__(self, member: Member, user: str) -> None:
        super().__init__(member, user)
        self.login = super().headers()

    def headers(self) -> dict[str, str]:
        return self.login


def add_users(member: Member) -> None:
    """Alice may change the keys that begin with `a`."""
    for name, password in PASSWORDS.items():
        member.call("auth/user/add", name=name, password=password)
    member.call("auth/user/add", name="by-certificate", options={"no_password": True})

    for role, user in (("root", "root"), ("team", "alice")):
        member.call("auth/role/add", name=role)
        member.call("auth/user/grant", user=user, role=role)
    member.call("auth/role/grant", name="team", perm={"permType": "READWRITE", "key": b64("a"), "range_end": b64("b")})
    member.call("auth/enable")


def change_at_random(member: Member, seed: int, steps: int) -> None:
    """Makes all kinds of changes. Many are refused, for a right or a lease that is missing; etcd logs these too."""
    draws = random.Random(seed)
    root = Session(member, "root")

    def key() -> str:
        return b64(f"{draws.choice('ab')}{draws.randrange(12)}")

    def put() -> dict[str, object]:
        value = b64("v" * draws.choice([0, 10, 3_000, 20_000]))
        return {"key": key(), "value": value, "lease": draws.choice([0, 0, 0, 1, 2, 2**62])}

    def compaction() -> dict[str, object]:
        return {"revision": int(root.call("kv/range", key=key())["header"]["revision"]) - draws.randrange(1, 15)}

    def transaction() -> dict[str, object]:
        compare = {"key": key(), "target": "VERSION", "result": "GREATER", "version": 0}
        return {
            "compare": [compare],
            # Releases differ in whether they check the lease of these.
            "success": [{"request_put": {**put(), "lease": 0}} for _ in range(2)],
            "failure": [{"request_delete_range": {"key": key()}}],
        }

    changes = [
        *[("kv/put", put)] * 8,
        *[("kv/txn", transaction)] * 3,
        ("kv/deleterange", lambda: {"key": key(), "range_end": key()}),
        ("kv/compaction", compaction),
        ("auth/role/add", lambda: {"name": draws.choice(["", "team", "other"])}),
        *[("lease/grant", lambda: {"ID": draws.choice([1, 2, 2**62]), "TTL": draws.randrange(500, 600)})] * 2,
        ("lease/revoke", lambda: {"ID": draws.choice([1, 2, 2**62])}),
        (
            "auth/role/grant",
            lambda: {"name": "team", "perm": {"permType": draws.choice(["READ", "READWRITE"]), "key": key()}},
        ),
    ]
    for _ in range(steps):
        route, body = draws.choice(changes)
        Session(member, draws.choice(["root", "root", "alice"])).tries(route, **body())
    root.call("kv/put", key=b64("last"), value=b64(str(seed)))


def everything(member: Member) -> dict[str, Any]:
    """The keys at each revision that is not compacted, their events, the leases, and the users with their rights."""
    root = Reader(member, "root")
    newest = int(root.call("kv/range", key=b64("none"))["header"]["revision"])

    keys = {}
    for revision in range(newest, 0, -1):
        status, answer = root.tries("kv/range", **EVERYTHING, revision=revision)
        if status != 200:
            assert "compacted" in answer["message"], answer
            break
        keys[revision] = answer.get("kvs", [])

    leases = {}
    for lease in root.call("lease/leases").get("leases", []):
        answer = root.call("lease/timetolive", ID=lease["ID"], keys=True)
        leases[lease["ID"]] = (answer["grantedTTL"], sorted(answer.get("keys", [])))

    users = {
        name: root.call("auth/user/get", name=name).get("roles")
        for name in root.call("auth/user/list").get("users", [])
    }
    roles = {
        name: root.call("auth/role/get", role=name).get("perm")
        for name in root.call("auth/role/list").get("roles", [])
        if name != "root"
    }
    alice = [Session(member, "alice").tries("kv/range", key=b64(key))[0] == 200 for key in ("a", "c")] if users else []

    events = root.events(min(keys) + 1, newest) if len(keys) > 1 else []
    return {"keys": keys, "events": events, "leases": leases, "users": users, "roles": roles, "alice reads": alice}
