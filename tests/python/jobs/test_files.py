"""The tour of the docs, and what is said about files."""

import json
import re

import pytest
from cluster import Cluster
from fleet import has, started, tour
from members import run
from programs import PROGRAM, ROOT


@pytest.mark.stage("extended")
def test_the_tour_prints_what_its_page_shows() -> None:
    printed = tour((ROOT / "docs/getting-started/jobs.md").read_text())
    has(printed, "rolling to version 1", " 02:30:00 CE", "job nightly is deleted")
    assert "hunter2" not in printed
    assert "collected collected" not in printed

    # Each status that the proxy has answered with, through the changes, the restart and the drain.
    ((count, status),) = re.findall(r"^ +(\d+) status (\d+)$", printed, re.MULTILINE)
    assert status == "200" and int(count) > 20, printed


def test_three_formats_say_the_same() -> None:
    job = {"id": "a", "command": ["echo", "\U0001f600"], "environment": {"V": "1.10"}, "resources": {"cpu": 0.5, "memory": "1GiB"}}
    texts = [
        json.dumps(job, indent="\t"),
        'id = "a"\r\ncommand = ["echo", "\U0001f600"]\r\nenvironment.V = 1.10\r\n[resources]\r\ncpu = 0.5\r\nmemory = "1024 MiB"',
        "# A job\nid: a\ncommand: [echo, \U0001f600]\nenvironment: {V: 1.10}\nResources:\n  cpu: 500m\n  memory: 1Gi\nhealth:\n---\n",
    ]
    (fields,) = {run(PROGRAM, "-o", "json", "job", "check", "--offline", "-", stdin=text).stdout for text in texts}
    has(fields, "cpu=0.5,memory=1GiB", "1.10")


def test_a_list_of_jobs_shares_an_anchor() -> None:
    text = "- x-base: &base {command: 'true', schedule: '@daily', keep: 7d}\n- {id: a, <<: *base}\n- {id: b, <<: *base}\n"
    has(run(PROGRAM, "job", "check", "--offline", "-", stdin=text).stdout, "job a is right", "job b is right")


def test_each_mistake_is_named_with_its_line() -> None:
    head = 'id = "a"\ncommand = "true"\n'
    step = '[[steps]]\nname = "{}"\ncommand = "true"\nafter = "{}"\n'.format
    with started() as fleet:
        fleet.agent("one", "--labels", "zone=a")
        for text, code, *words in [
            (head + "taks = 3\nkeep = 5", 2, "line 3: taks: there is no such key; is it `tasks`?", "line 4: keep: `5` is not a duration"),
            (head + '[resources]\nmemory = "2 GB"', 2, "line 4: resources.memory: `2 GB` is ambiguous", "1GiB"),
            (head + "tasks = 0", 2, "line 3: tasks is 0: a batch job has at least one", "only a service"),
            (head + 'placement.required = ["zone", "!gpu = 1"]', 2, "line 3: placement.required[1]", "only with the name"),
            (head + 'stop_timeout = "1h"', 2, "line 3: stop_timeout in milliseconds is 3600000"),
            (head + 'type = "servce"', 2, "line 3: type: `servce`", "batch, service or system"),
            (head + '[schedule]\ncron = "0 0 30 2 *"', 2, "line 4: schedule.cron", "never comes"),
            (head + '[schedule]\ncron = "@daily"\ntime_zone = "Berlin"', 2, "line 5: schedule.time_zone", "Europe/Berlin"),
            (head + '[[files]]\npath = "../x"', 2, "line 4: files[0].path", "relative"),
            (head + '[placement]\nrequired = [\n"zone = a",\n"zone matches ("]', 2, "line 6: placement.required[1]", "regular expression"),
            ('id = "a"\n' + step("x", "y") + step("y", "x"), 2, "line 5: steps[0].after makes a cycle: x -> y -> x"),
            ("id: a\ncommand: x\nafter: b\n---\nid: b\ncommand: x\nafter: a", 2, "line 3: after makes a cycle: a -> b -> a"),
            ('{"id": "a",\n"command": "x",\n"retry": {\n"backoff": "soon"}}', 2, "line 4: retry.backoff"),
            ('{"id": "a",\n"command": "x",\n"id": "b"}', 2, 'line 3: key "id" is there twice'),
            (head + 'placement.required = "zone != a and disk = ssd"', 2, "line 3: placement.required[0]", "is not one value"),
            (head + 'placement.required = "zoen = a"', 1, "line 3: placement.required[0]", "no executor has the label zoen"),
            (head + "resources.gpu = 1", 1, "line 3: resources.gpu is 1: the most that an executor has is 0"),
            ('id = "a"\n[[steps]]\nname = "x"\ncommand = "true"\nresources.gpu = 1', 1, "line 5: steps[0].resources.gpu is 1"),
            (head + 'ports = { http = "some" }', 2, "line 3: ports.http", "1 to 65535, or any"),
            (head + 'ports = { a = 80, b = 80 }', 2, "line 3: ports.b is the same as a"),
            (head + 'ports = ["web"]\nhealth.port = "wbe"', 2, 'line 4: health.port is "wbe": the ports are web'),
            (head + 'type = "service"\nports = ["a"]\n[[publish]]\nkey = "x/{tsak}"', 2, "line 6: publish[0].key has {tsak}"),
            (head + 'type = "service"\ntime_limit = "1h"', 2, "line 4: time_limit is set: only a batch job"),
            (head + 'secrets = [{ variable = "A", file = "a", restart = true }]', 2, "line 3: secrets[0].restart"),
            (head + 'type = "service"\ntasks = 2\nports.http = 80', 1, "line 5: ports has a fixed number"),
            (head + 'project = "none"', 1, 'line 3: project is "none"'),
            (head + 'after = "none"', 1, "line 3: after names none"),
            (head + 'secrets = [{ variable = "A", key = "none" }]', 1, "line 3: secrets[0].key"),
        ]:
            has(fleet("job check -", str(text), int(str(code))), *map(str, words))


def test_dev_takes_the_default_endpoint_unless_it_is_taken() -> None:
    with Cluster(0) as empty:
        first = empty.spawn(PROGRAM, "dev", "--agents", "0")
        first.says("QUORATE_ENDPOINTS=127.0.0.1:7701,127.0.0.1:7703,127.0.0.1:7705")
        run("env", "-u", "QUORATE_ENDPOINTS", PROGRAM, "kv", "put", "color", "green")

        second = empty.spawn(PROGRAM, "dev", "--agents", "0")
        assert ":7701" not in second.says("QUORATE_ENDPOINTS=")
        has(run(PROGRAM, "dev", "--port", "7703", check=False).stderr, "127.0.0.1:7703 is not free")

        for dev in first, second:
            dev.process.terminate()
            dev.process.wait()


def test_the_quick_start_of_the_readme_works_and_the_tour_can_follow_it() -> None:
    steps = (ROOT / "README.md").read_text().partition("\n## Quick start")[2].partition("\n## ")[0]
    first_apply = (ROOT / "docs/getting-started/jobs.md").read_text().partition("\n## Add a proxy")[0]

    has(tour(steps + first_apply), "all tasks are restarted", "job site is deleted", "job web is created")
