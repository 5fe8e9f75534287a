"""Opens what a released program has stored, whole, and compares. tests/released/README.md says what is in an archive."""

import json
import subprocess

import members
from cluster import Cluster
from packing import unpack
from programs import SIMULATOR

MEMBERS = "1=127.0.0.1:27702/127.0.0.1:27701"
ENDPOINT = "127.0.0.1:27701"
SOON = 40
# Between looks while an old lease runs out. Each look starts a program, so asking all the time would take a processor.
LEASE_PAUSE = 0.25


def missing(said, found, place=""):
    """The first of `said` that is not in `found`, which may say more of each thing. Lists have the same items in the same order."""
    if isinstance(said, dict) and isinstance(found, dict):
        all_of = ((name, value, found.get(name)) for name, value in said.items())
    elif isinstance(said, list) and isinstance(found, list) and len(said) == len(found):
        all_of = ((at, *pair) for at, pair in enumerate(zip(said, found)))
    else:
        return None if said == found else f"{place} was {said!r}, and is {found!r}"
    return next(filter(None, (missing(old, new, f"{place}/{name}") for name, old, new in all_of)), None)


def wait_until(what, look, pause=None):
    """Until `look` says that nothing is missing."""
    left = None

    def has_all():
        nonlocal left
        left = look()
        return left is None

    try:
        members.wait_until(what, has_all, SOON, pause)
    except AssertionError as error:
        error.add_note(f"at last: {left}")
        raise


def eventually(what, look):
    """For what waits until an old lease has ended."""
    return members.wait_until(what, look, pause=LEASE_PAUSE)


class Archive(Cluster):
    def __init__(self, name):
        super().__init__(0)
        unpack(name, self.place)
        self.said = {file.stem: self.read(file.stem) for file in self.place.glob("*.json")}
        self.status = self.said.get("status", {"masters": [None]})["masters"][0]
        self.compared = set()

    def read(self, name):
        return json.loads((self.place / f"{name}.json").read_text())

    def run(self, *words, check=True):
        done = subprocess.run([self.program, *words], capture_output=True, text=True, timeout=60, check=False)
        assert not check or done.returncode == 0, f"{words} ended with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout

    def ask(self, *words):
        return json.loads(self.run("-o", "json", "--endpoints", ENDPOINT, *words))

    def start(self, name, *words):
        return self.spawn(self.program, *words, "--data-dir", self.place / name).process

    def master(self, name, *more):
        master = self.start(name, "server", "--node", "1", "--members", MEMBERS, *more)

        def leads():
            log = self.processes[-1].output()
            assert master.poll() is None, f"the master ended by itself:\n{log}"
            found = self.run("-o", "json", "--endpoints", ENDPOINT, "--timeout", "1s", "status", check=False)
            return None if '"role": "leader"' in found else found or log[-500:]

        wait_until(f"a master that leads on {name}", leads)
        return master

    def same(self, name, *words):
        left = missing(self.said[name], self.ask(*words))
        assert left is None, f"`quorate {' '.join(words)}`: {left}"
        self.compared.add(name)

    def same_catalog(self):
        """From feature level 3 on."""
        if "collections" not in self.said:
            return
        self.same("collections", "collection", "list")
        self.same("partitions", "partition", "list", "photos")
        self.same("segments", "segment", "list")
        for name in ("id", "tso"):
            given = self.said[name]
            assert self.ask(name, "get")["first"] >= given["first"] + given["count"], f"{name}: given twice"
        if "tenants" in self.said:
            self.same("tenants", "tenant", "list")
            # It moves with every entry of the log.
            self.said["configuration"].pop("position", None)
            self.same("configuration", "config", "list")
        if "history" in self.said:
            self.same("history", "kv", "get", "key/00", "--prefix", "--revision", "300")
            self.same("limits", "kv", "limits")
            self.same("leases", "lease", "list")
        if "users" in self.said:
            self.same("users", "user", "list")
            self.same("roles", "role", "list")

    def tape(self):
        """Read, and run without a panic: to the state that the released master had, or to where this program acts otherwise on purpose."""
        done = subprocess.run(
            [SIMULATOR, "tape", self.place / "tape", "-o", "json"], capture_output=True, text=True, check=False
        )
        found = json.loads(done.stdout)
        if found["same"] is False and not found.get("panic") and found["input"] > 0:
            print(f"the outputs differ from input {found['input']} on, and nothing behind it was compared: {found['what']}")
            return
        # `status` prints the bytes of the hash as they are sent, the lowest first.
        state = bytes.fromhex(self.status["state_hash"])[::-1].hex()
        right = (True, self.status["applied_index"], state)
        assert (found["same"], found.get("applied"), found.get("state_hash")) == right, f"the tape: {found}"

    def plain_start(self):
        """With the settings that it had; what ran stays where it was for as long as this looks."""
        assert "whole" in self.run("wal", "verify", "--data-dir", self.place / "master-1")
        master = self.master("master-1", "--executor-ttl", "10m")
        self.same("keys", "kv", "list")
        self.same("jobs", "job", "list")
        self.same("executors", "executor", "list")
        self.same_catalog()
        found = self.ask("status")["masters"][0]
        kept = {name: self.status[name] for name in ("node", "cluster", "storage", "keys", "jobs", "executors", "alarms")}
        assert (left := missing(kept, found)) is None, f"the status: {left}"
        assert all(found[name] > self.status[name] for name in ("term", "applied_index")), f"they go on: {found}"

        newest = max(item["mod_revision"] for item in self.said["keys"]["items"])
        assert self.ask("kv", "put", "new", "value")["revision"] > newest, "revisions go on"

        def risen():
            shown = self.ask("level", "show")
            right = self.status["feature_level"] <= shown["level"] == shown["masters"][0]["program_level"]
            return None if right else shown

        wait_until("the newest level that the program knows", risen)
        master.kill()
        master.wait()

    def runs_again(self):
        """What this program has added to the old files is read like them, and what ran begins anew on another executor."""
        master = self.master("master-1", "--executor-ttl", "2s", "--executor-grace", "1500ms")
        assert self.ask("kv", "get", "new")["value"] == "value"
        agent = self.start("agent", "agent", "--name", "new", "--endpoints", ENDPOINT, "--listen", "127.0.0.1:27803")
        for job in (job for job in self.said["jobs"]["jobs"] if job["state"] == "running"):

            def runs(job=job):
                names = [executor["name"] for executor in self.ask("executor", "list")["executors"]]
                counts = self.ask("job", "show", job["id"])["counts"]
                return None if names == ["new"] and counts["online"] == job["tasks"] else (names, counts)

            wait_until(f"{job['id']} runs again", runs, LEASE_PAUSE)
            self.ask("job", "cancel", job["id"])
        for process in (agent, master):
            process.terminate()
            assert process.wait(SOON) == 0

    def restore(self):
        """A new cluster of what `snapshot save` wrote."""
        file, jobs = self.place / "saved.snapshot", self.said["jobs"]["jobs"]
        inside = json.loads(self.run("-o", "json", "snapshot", "status", file))
        assert (inside["keys"], inside["jobs"]) == (len(self.said["keys"]["items"]), len(jobs)), inside
        new = ("--node", "1", "--members", MEMBERS, "--data-dir", self.place / "restored")
        self.run("snapshot", "restore", file, *new)
        master = self.master("restored")
        self.same("keys", "kv", "list")
        # The old cluster may have filled them.
        for segment in self.said.get("segments", {}).get("segments", []):
            segment["state"] = "sealed"
        self.same_catalog()
        found = self.ask("job", "list")["jobs"]
        # What ran has lost its executor.
        for job in jobs:
            if job["state"] == "running":
                del job["counts"]
        assert (left := missing(jobs, found)) is None, f"restored jobs: {left}"
        master.terminate()
        assert master.wait(SOON) == 0
