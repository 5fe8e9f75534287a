"""`read simulations` allows `simulate --cluster`, and opens no secret. `doctor` finds the grants that open too much."""

import base64
import json
import pathlib
import re
import urllib.request

import pytest
from fleet import Fleet, has
from members import b64, run

SECRET = "hunter2"
PASSWORD = "a-password"
SERVICE = {"type": "service", "update": {"healthy_for": "10ms"}}
# Each place in which a job can carry a secret, or repeat one in an error.
JOBS = {
    "web": {
        **SERVICE,
        "command": f"exec sleep 1000 # {SECRET}",
        "environment": {"TOKEN": SECRET},
        "files": [{"path": "token", "content": SECRET}],
        "secrets": [{"variable": "KEY", "key": "token"}],
        "health": {"command": f"true {SECRET}", "interval": "100ms"},
        "ports": {"http": "any"},
        "publish": [{"key": "web/{task}", "value": SECRET}],
        "placement": {"required": ["!spot"]},
    },
    "boxed": {
        **SERVICE,
        "image": "web",
        "entrypoint": [SECRET],
        "ports": {"http": 80},
        "health": {"http": f"/{SECRET}"},
    },
    "steps": {"steps": [{"name": "one", "command": [SECRET]}], "retry": {"max_failures": 1}},
    "typed": {"type": "counter", "config": SECRET, "placement": {"required": ["gpu"]}},
    "moved": {"command": "true", "directory": f"/{SECRET}", "placement": {"required": ["gpu"]}},
}


@pytest.fixture(scope="module")
def fleet():
    with Fleet() as fleet, pytest.MonkeyPatch.context() as patch:
        # The executors have no user, so their heartbeats are refused once authentication is enabled.
        fleet.start_master(fleet.masters[0], "--executor-ttl", "10m")
        fleet.agent("old")
        for line in "kv put token", "config set store.password", "job-type register counter --":
            fleet(f"{line} {SECRET}")

        fleet.apply(id="web", **JOBS["web"] | {"environment": {"EARLIER": SECRET}})
        for name, job in JOBS.items():
            fleet.apply("--watch" if name == "web" else "", id=name, **job)
        fleet("job watch steps", code=1)
        fleet.agent("new")

        login = {"host": "127.0.0.1", "user": SECRET, "password": SECRET}
        fleet("source create -", json.dumps({"source-id": "shop", "from": login}))
        fleet("task start -", json.dumps({"name": "copy", "sources": ["shop"], "config": SECRET, "password": SECRET}))

        for user in "planner", "team":
            fleet(f"role add {user}")
        for user in "root", "planner", "team":
            fleet(f"user add {user} --role {user}", PASSWORD)
        fleet("auth enable")
        patch.setenv("QUORATE_PASSWORD", PASSWORD)
        yield fleet


def post(fleet, user, route, **body):
    headers = {"Authorization": f"Basic {b64(f'{user}:{PASSWORD}')}"}
    request = urllib.request.Request(f"http://{fleet.address}/{route}", json.dumps(body).encode(), headers)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
        return [json.loads(line) for line in response]


def kinds_with_the_secret(records):
    found = (base64.b64decode(it["key"]) for it in records if SECRET.encode() in base64.b64decode(it.get("value", "")))
    return {key.decode().removeprefix("/_frame/").partition("/")[0] for key in found}


def follow(fleet, advice, role):
    fleet("--user root " + re.search("`quorate ([^`]+)`", advice)[1].replace("ROLE", role))


def test_the_advised_permission_gives_the_same_simulation_and_no_secret(fleet):
    follow(fleet, fleet("--user planner simulate --cluster", code=2), "planner")
    for line in "config get store.password", "job export web", "kv list /_frame/projects/", "source list":
        has(fleet(f"--user planner {line}", code=1), "permission denied")

    (raw,) = post(fleet, "root", "v3/kv/range", key=b64("/_frame/"), range_end=b64("/_frame0"))
    holders = {"configuration", "messages", "jobs", "job-versions", "job-types", "tasks", "sources", "subtasks"}
    assert kinds_with_the_secret(raw["kvs"]) == holders
    pages = post(fleet, "planner", "v2/simulations/read-cluster")
    assert kinds_with_the_secret(it for page in pages for it in page["result"]["records"]) == set()

    redacted, full = (fleet.json(f"--user {user} simulate --cluster --drain old") for user in ("planner", "root"))
    assert [it["machine"] for it in redacted["placed"]] == ["new"]
    assert (redacted["placed"], redacted["waiting"]) == (full["placed"], full["waiting"])


def test_a_job_file_is_compared_only_with_a_job_that_the_user_may_read(fleet):
    fleet("--user root role grant team read simulations")
    pathlib.Path("web.json").write_text(json.dumps({"id": "web", **JOBS["web"]}))
    line = "--user team simulate --cluster --apply web.json"
    has(fleet(line, code=2), "you may not read the job web")

    fleet("--user root role grant team read jobs web")
    has(fleet(line), "changes nothing")


def test_a_large_cluster_is_read_in_pages(fleet):
    names = {f"large-{number}" for number in range(10)}
    job = {"type": "JOB_TYPE_BATCH", "argv": ["true"], "files": [{"path": "f", "content": b64("x" * 240_000)}]}
    for name in names:
        post(fleet, "root", "v2/jobs/apply", id=name, definition={**job, "slots_per_task": 9})

    assert [page["result"]["more"] for page in post(fleet, "root", "v2/simulations/read-cluster")] == [True, False]
    assert names <= {it["job"] for it in fleet.json("--user root simulate --cluster")["waiting"]}


def test_doctor_finds_each_grant_that_spans_areas(fleet):
    def findings(user):
        done = run(*fleet.words, "--user", user, "-o", "json", "doctor", check=False)
        return {it["cause"].split()[1]: it for it in json.loads(done.stdout)["findings"] if it["kind"] == "broad-grant"}

    broad = {"all": ("READ", "/_frame/", "/_frame0"), "some": ("WRITE", "/_frame/a", "/_frame/k")}
    narrow = {
        "jobs": ("READ", "/_frame/job", "/_frame/joc"),
        "keys": ("READ", "/", "0"),
        "open": ("READ", "/_frame/", "\0"),
    }
    for role, (mode, key, end) in (broad | narrow).items():
        post(fleet, "root", "v3/auth/role/add", name=role)
        grant = {"permType": mode, "key": b64(key), "range_end": b64(end)}
        post(fleet, "root", "v3/auth/role/grant", name=role, perm=grant)

    found = findings("root")
    assert found.keys() == broad.keys() and not findings("planner")
    has(found["all"]["cause"], "secrets of other projects")
    follow(fleet, found["all"]["next"], "all")
    assert findings("root").keys() == {"some"}
