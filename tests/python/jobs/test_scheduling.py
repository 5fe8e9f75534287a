"""System jobs and preemption, with real tasks."""

import pathlib
import urllib.request

import pytest
from fleet import has, started
from members import run, wait_until
from programs import PROGRAM

QUICK = {"healthy_for": "50ms"}


def logging(name):
    """A command that notes its start and its end in the file `log`."""
    log = pathlib.Path("log").absolute()
    log.touch()
    return f"trap 'sleep 0.1; echo {name} ends >>{log}; exit' TERM; echo {name} starts | tee -a {log}; sleep 600 & wait"


def logged(count):
    log = pathlib.Path("log")
    wait_until(f"the log has {count} lines", lambda: log.read_text().count("\n") >= count)
    return log.read_text().splitlines()


def test_a_system_job_follows_the_executors_and_leaves_a_drained_one_last():
    with started() as fleet:
        fleet.agent("one", "--labels", "disk=ssd")
        fleet.apply(id="web", type="service", update=QUICK, command=logging("web"))
        fleet.agent("two", "--labels", "disk=hdd")
        logged(1)
        job = {"id": "logs", "type": "system", "update": QUICK, "placement": {"required": "disk = ssd"}}
        fleet.apply(command=logging("logs-$QUORATE_EXECUTOR"), **job)

        fleet.agent("three", "--labels", "disk=ssd")
        assert sorted(logged(3)) == ["logs-1 starts", "logs-3 starts", "web starts"]
        fleet.until("job logs logs", "logs-3 starts")
        has(fleet("job logs logs --task 2", code=1), "the id of its executor")
        shown = fleet.json("job show logs")
        assert (shown["type"], shown["tasks"]) == ("system", 2)

        fleet("executor drain 1 --wait")
        assert [line for line in logged(6) if "ends" in line] == ["web ends", "logs-1 ends"]

        fleet.apply(command=logging("new"), **job)
        assert logged(8)[6:] == ["logs-3 ends", "new starts"]


def test_a_preempted_task_ends_before_the_other_starts_and_comes_back():
    with started() as fleet:
        fleet.agent("one")
        fleet("project set spare --priority -1")
        fleet.apply("", id="low", project="spare", slots=8, command=logging("low"), retry={"max_failures": 1})
        logged(1)
        fleet.apply("", id="high", command=logging("high"))
        assert "preempt" not in fleet("job why high")

        fleet("project set spare --preemptible")
        assert fleet.json("project list")["projects"][0]["preemptible"]
        assert logged(3) == ["low starts", "low ends", "high starts"]
        has(fleet("job why high"), "tasks of lower priority have made room for it")
        has(fleet("job why low"), "it was preempted on executor 1")
        with urllib.request.urlopen(f"http://{fleet.address}/metrics") as metrics:
            has(metrics.read().decode(), '"task_preempted"} 1')

        fleet("job cancel high")
        assert logged(5)[3:] == ["high ends", "low starts"]


@pytest.mark.parametrize(
    ("key", "complaint"),
    [
        ("tasks = 1", "tasks is 1 for the job: a system job has one task on each executor"),
        ('placement.spread = "zone"', "placement.spread is set for a system job"),
        ("retry.max_failures = 3", "retry.max_failures is set for a system job"),
        ('directory = "/srv"', "directory is set for a job with an image"),
        ('pull = "sometimes"', "pull: "),
        ('ports = ["8080:80"]', "ports[0]: a list has names; to map a port"),
        ("health.port = 80", "health.port is 80: a container is reached only by its `ports`"),
    ],
)
def test_a_key_that_does_not_fit_is_named_with_its_line(key, complaint, tmp_path):
    file = tmp_path / "job.toml"
    file.write_text(f'id = "a"\ntype = "system"\nimage = "web"\n{key}\n')
    has(run(PROGRAM, "job", "check", "--offline", file, check=False).stderr, f"line 4: {complaint}")


def test_an_empty_image_does_not_run_on_the_host():
    refused = run(
        PROGRAM, "job", "check", "--offline", "-", stdin='{"id": "a", "command": "id", "image": ""}', check=False
    )
    has(refused.stderr, "line 1: image: it is empty")
