"""Each folder of stories/ is played by `quorate simulate` and on real processes, and both must end alike.

Where real tasks run and how many serve is taken from the journal that they write themselves: see stories/task.sh.
"""

import collections
import dataclasses
import json
import pathlib
import time
import tomllib
from typing import NamedTuple

import pytest
from fleet import started
from members import run, wait_until
from programs import PROGRAM

STORIES = pathlib.Path(__file__).resolve().parent / "stories"


@dataclasses.dataclass
class Outcome:
    """All by job. `placed` has the machines in the order of the tasks, and the last two have numbers of tasks."""

    placed: dict[str, list[str]]
    fewest: dict[str, int]
    preempted: dict[str, list[int]] = dataclasses.field(default_factory=dict)
    waiting: dict[str, list[int]] = dataclasses.field(default_factory=dict)


def by_job(rows):
    """Sorts rows that begin with a job, and lists their last values under that job."""
    grouped = collections.defaultdict(list)
    for job, *_, value in sorted(rows):
        grouped[job].append(value)
    return dict(grouped)


def simulated(name):
    folder = STORIES / name
    inputs = (folder / "jobs", "--fleet", folder / "fleet.toml", "--story", folder / "story.toml")
    report = json.loads(run(PROGRAM, "simulate", *inputs, "-o", "json").stdout)
    assert report["at_rest"]

    return Outcome(
        placed=by_job((it["job"], it["task"], it["machine"]) for it in report["placed"]),
        fewest={it["name"]: it["fewest"] for it in report["services"]},
        preempted=by_job((it["job"], it["task"]) for it in report["preempted"]),
        waiting=by_job((it["job"], task) for it in report["waiting"] for task in it["tasks"]),
    )


class Attempt(NamedTuple):
    job: str
    task: int
    epoch: int
    machine: str
    release: str


class Journal:
    def __init__(self, path):
        self.path = path
        path.touch()

    def moments(self):
        """The attempts that serve after each line, by the ids of their processes."""
        moments = [{}]
        for line in self.path.read_text().split("\n")[:-1]:
            what, pid, *details = line.split()
            serving = {other: attempt for other, attempt in moments[-1].items() if other != pid}

            if what == "serves":
                job, task, epoch, machine, release = details
                serving[pid] = Attempt(job, int(task), int(epoch), machine, release)
            moments.append(serving)
        return moments

    def serving(self):
        return {attempt for pid, attempt in self.moments()[-1].items() if pathlib.Path(f"/proc/{pid}/cwd").exists()}

    def fewest(self, job, since):
        return min(sum(it.job == job for it in moment.values()) for moment in self.moments()[since:])


def read(path):
    return tomllib.loads(path.read_text())


def seconds(duration):
    return int(duration.removesuffix("s"))


def labels(machine):
    return [f"{name}={value}" for name, value in machine.get("labels", {}).items()]


def names(machine):
    if "count" not in machine:
        return [machine["name"]]
    return [f"{machine['name']}-{number + 1}" for number in range(machine["count"])]


class RealStory:
    """Plays the files of a story on a real cluster. It knows only the keys that the stories use."""

    def __init__(self, fleet, folder):
        self.fleet = fleet
        self.folder = folder
        self.journal = Journal(fleet.place / "journal")
        self.executors = {}
        self.drained = set()

        described = read(folder / "fleet.toml")
        self.projects = described.get("projects", {})
        self.machines = {name: machine for machine in described["machines"] for name in names(machine)}
        self.jobs = {path: read(path) for path in sorted(folder.glob("jobs/*.toml"))}

    def set_up(self):
        for name, machine in self.machines.items():
            if not machine.get("spare"):
                self.add(name)

        for name, project in self.projects.items():
            preemptible = json.dumps(project["preemptible"])
            self.fleet(f"project set {name} --priority {project['priority']} --preemptible={preemptible}")

        for path in self.jobs:
            self.apply(path)

    def play(self):
        begun = time.monotonic()
        for event in read(self.folder / "story.toml")["events"]:
            # The story's own clock, not a wait for something: an event that comes late changes no outcome.
            time.sleep(max(0, begun + seconds(event.pop("at", "0s")) - time.monotonic()))

            ((kind, value),) = event.items()
            getattr(self, kind)(value)

    def add(self, name):
        machine = self.machines[name]
        flags = ["--name", name, "--data-dir", name, "--slots", machine["slots"]]
        if labels(machine):
            flags += ["--labels", ",".join(labels(machine))]

        environment = (f"JOURNAL={self.journal.path}", f"MACHINE={name}")
        self.executors[name] = self.fleet.start("env", *environment, *self.fleet.words, "agent", *flags)
        self.executors[name].says("registered")

    def lose(self, label):
        lost = [name for name, machine in self.machines.items() if label in labels(machine)]
        for name in lost:
            self.executors[name].kill()

        wait_until("their tasks die", lambda: all(it.machine not in lost for it in self.journal.serving()))

    def drain(self, name):
        self.fleet(f"executor drain {name}")
        self.drained.add(name)

    def apply(self, path):
        run(*self.fleet.words, "job", "apply", "--force", self.folder / path)

    # The real tasks fail by themselves, because their release is `broken`.
    apply_failing = apply

    def masters_away(self, duration):
        self.fleet.masters[0].running.kill()
        # The outage that the story asks for.
        time.sleep(seconds(duration))

        # On a busy machine, the executors may be late to act on the end of their leases.
        leased = {job["id"] for job in self.jobs.values() if "disconnect" not in job}
        wait_until("the leases end", lambda: all(it.job not in leased for it in self.journal.serving()))

        self.fleet.start_masters()
        self.fleet.until("kv get ready", "yes")

    def shown(self):
        return (self.fleet.json(f"job show {job['id']}") for job in self.jobs.values())

    def is_at_rest(self):
        serving = self.journal.serving()
        if any(it.machine in self.drained for it in serving):
            return False

        return all(has_settled(job, serving) for job in self.shown())

    def preempted(self):
        """A task cannot know why it gets SIGTERM, so the masters are asked."""
        for job in self.jobs.values():
            for event in self.fleet.json(f"job events {job['id']}")["events"]:
                if "has preempted it" in event["text"]:
                    yield job["id"], event["task"]

    def outcome(self, since):
        services = [job["id"] for job in self.jobs.values() if job["type"] == "service"]

        return Outcome(
            placed=by_job((it.job, it.task, it.machine) for it in self.journal.serving()),
            fewest={job: self.journal.fewest(job, since) for job in services},
            preempted=by_job(self.preempted()),
            waiting=by_job((job["id"], task) for job in self.shown() for it in job["waiting"] for task in it["tasks"]),
        )


def has_settled(job, serving):
    if job["type"] == "service" and (job.get("health") != "healthy" or job["progress"]["rolling"]):
        return False

    # After a failure, the masters believe in dead tasks for a while.
    believed = {(task["number"], task["epoch"]) for task in job["task_list"] if task["state"] != "pending"}
    return believed == {(it.task, it.epoch) for it in serving if it.job == job["id"]}


def real(name):
    """The outcome, and the attempts that serve at the end but did not at the beginning."""
    with started() as fleet:
        story = RealStory(fleet, STORIES / name)
        story.set_up()
        wait_until("the cluster is at rest before the story", story.is_at_rest)

        before = story.journal.serving()
        beginning = len(story.journal.moments()) - 1

        story.play()
        wait_until("the cluster is at rest after the story", story.is_at_rest)

        return story.outcome(beginning), sorted(story.journal.serving() - before)


def test_the_loss_of_a_zone_preempts_the_least_important_job():
    outcome, new = real("zone")

    assert simulated("zone") == outcome
    assert outcome == Outcome(
        placed={"api": ["b", "b", "b"], "billing": ["b"]},
        fewest={"api": 1},
        preempted={"report": [2, 3]},
        waiting={"report": [0, 1, 2, 3]},
    )
    assert [it.job for it in new] == ["api", "api"]


@pytest.mark.stage("extended")
def test_a_drain_waits_for_a_spare_machine():
    outcome, new = real("drain")

    assert simulated("drain") == outcome
    assert outcome == Outcome(placed={"web": ["new", "old-2", "new", "old-2"]}, fewest={"web": 3})
    assert [it.machine for it in new] == ["new", "new"]


def test_a_deploy_replaces_one_task_at_a_time():
    outcome, new = real("deploy")

    assert simulated("deploy") == outcome
    assert outcome == Outcome(placed={"web": ["a-1", "b", "a-2"]}, fewest={"web": 2})
    assert [it.release for it in new] == ["2", "2", "2"]


@pytest.mark.stage("extended")
def test_a_failing_deploy_takes_one_task_and_rolls_back():
    outcome, new = real("rollback")

    assert simulated("rollback") == outcome
    assert outcome == Outcome(placed={"web": ["m-1", "m-2", "m-3"]}, fewest={"web": 2})
    assert [it.release for it in new] == ["1"]


@pytest.mark.stage("extended")
def test_only_a_service_with_disconnect_outlasts_the_masters():
    outcome, new = real("masters")
    predicted = simulated("masters")

    # Which of these tasks goes where hangs on which executor is back first.
    outcome.placed["leased"].sort()
    predicted.placed["leased"].sort()

    assert predicted == outcome
    assert outcome == Outcome(
        placed={"free": ["m-1", "m-2"], "leased": ["m-1", "m-2"]},
        fewest={"free": 2, "leased": 0},
    )
    assert [it.job for it in new] == ["leased", "leased"]
