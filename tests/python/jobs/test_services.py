"""Ports, discovery, restarts and time limits, with real tasks."""

import json
import sys
import urllib.request

from fleet import has, started
from members import wait_until

SERVE = f"exec {sys.executable} -m http.server --bind 127.0.0.1 $PORT"
SERVICE = {"type": "service", "health": {"http": "/", "interval": "100ms"}, "update": {"healthy_for": "100ms"}}


def get(url, body=None):
    with urllib.request.urlopen(url, body and json.dumps(body).encode()) as answer:
        return answer.read().decode()


def test_a_second_service_waits_for_the_port_of_the_first():
    with started() as fleet:
        fleet.agent("one")
        fleet.apply(id="one", first_port=8700, command=SERVE, **SERVICE)

        two = json.dumps({"id": "two", "ports": {"http": 8700}, "command": SERVE, **SERVICE})
        has(fleet("job check -", two, code=1), "0 have it free")
        fleet("job apply -", two)
        has(fleet("job why two"), "another task has port 8700")

        fleet("job cancel one --watch")
        fleet("job apply - --watch", two)
        has(fleet("job show two"), "127.0.0.1:8700")


def test_keys_and_prometheus_name_the_tasks_that_answer():
    with started() as fleet:
        fleet.agent("one")
        specification = {"type": "JOB_TYPE_SERVICE", "argv": ["sh", "-c", SERVE], "tasks": 2, "options": {"health": {}}}
        extension = {"ports": [{"name": "http"}, {"name": "admin"}]}
        request = {"id": "web", "specification": specification, "extension": extension}
        get(f"http://{fleet.address}/v1/job-operations/apply", request)
        fleet.until("job list", "running")

        def targets():
            return json.loads(get(f"http://{fleet.address}/v1/discovery/prometheus?port=http"))

        wait_until("both tasks are targets", lambda: len(targets()) == 2)
        for number, target in enumerate(targets()):
            (address,) = target["targets"]
            assert fleet(f"kv get /_services/web/http/{number}").strip() == address
            assert target["labels"]["__meta_quorate_job"] == "web"
            has(get(f"http://{address}/"), "Directory listing")

        has(fleet("job scale web 0 --watch"), "scaled to 0 tasks")
        assert targets() == [] and fleet.json("job show web")["tasks"] == 0
        fleet("job scale web 2")
        wait_until("both tasks are back", lambda: len(targets()) == 2)

        fleet("job pause web")
        assert targets() == [] and "/_services/" not in fleet("kv list")


def test_a_new_secret_restarts_its_service_and_a_failing_restart_is_reported():
    with started() as fleet:
        fleet.agent("one")
        fleet("kv put password first")
        secrets = [{"variable": "PASSWORD", "key": "password", "restart": True}]
        command = f"echo with $PASSWORD; test ! -e {fleet.place}/broken && {SERVE}"
        fleet.apply(id="web", tasks=2, ports=["http"], secrets=secrets, command=command, **SERVICE)

        fleet("kv put password second")
        fleet.until("job events web", "all tasks are restarted")
        fleet.until("job logs web --task 1", "with second")
        fleet.until("job show web", "2 online")

        (fleet.place / "broken").touch()
        has(fleet("job restart web --watch", code=1), "has failed; the restart goes on when it is healthy")
        has(fleet("job show web"), "is rolling", "1 online")


def test_a_run_that_is_left_out_shows_in_the_list_and_the_metrics():
    with started() as fleet:
        fleet.agent("one")
        fleet.apply(id="often", command="sleep 600", schedule="* * * * * *")
        fleet.until("job list", "failing")
        has(fleet("job show often"), "was left out", "has not ended")
        has(get(f"http://{fleet.address}/metrics"), "quorate_schedules_failing 1")
