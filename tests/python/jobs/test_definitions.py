"""A job is read, changed in one option and applied: over JSON, as a file, and through the older API."""

import json
import urllib.error
import urllib.request

import pytest
from fleet import has, started

WEB = {
    "type": "JOB_TYPE_SERVICE",
    "argv": ["sleep", "60"],
    "container": {"image": "localhost/web:1", "pull": "PULL_POLICY_NEVER"},
    "ports": [{"name": "http", "container": 80}],
}


def call(fleet, route, **body):
    with urllib.request.urlopen(f"http://{fleet.address}{route}", json.dumps(body).encode()) as answer:
        return json.load(answer)


def refusal(fleet, route, **body):
    with pytest.raises(urllib.error.HTTPError) as refused:
        call(fleet, route, **body)
    return json.load(refused.value)["message"]


def test_a_job_that_is_read_changed_and_applied_keeps_its_image():
    with started() as fleet:
        assert call(fleet, "/v2/jobs/apply", id="web", definition=WEB, only_new=True)["effect"] == "JOB_EFFECT_CREATED"
        read = call(fleet, "/v2/jobs/get", id="web")["definition"]
        assert read["container"]["image"] == "localhost/web:1" and read["files"] == []
        assert call(fleet, "/v2/jobs/apply", id="web", definition=read)["effect"] == "JOB_EFFECT_UNSPECIFIED"

        changed = {"id": "web", "definition": {**read, "stop_delay_ms": "1000"}}
        for route in ("/v2/jobs/plan", "/v2/jobs/apply"):
            has(refusal(fleet, route, **changed, only_new=True), "there is one of this id")
        plan = call(fleet, "/v2/jobs/plan", **changed)
        assert (plan["current"], plan["wanted"]) == (read, changed["definition"])
        assert call(fleet, "/v2/jobs/apply", **changed) == plan["change"]

        (listed,) = call(fleet, "/v2/jobs/list")["jobs"]
        assert listed["definition"] == changed["definition"] and listed["rollout"] == "ROLLOUT_KIND_TRIAL"
        has(fleet("job show web"), "image: localhost/web:1")


def test_the_older_api_drops_no_option_that_its_user_cannot_see():
    with started() as fleet:
        call(fleet, "/v2/jobs/apply", id="web", definition=WEB)
        read = call(fleet, "/v1/jobs/get", id="web")["job"]["specification"]

        said = refusal(
            fleet, "/v1/job-operations/apply", id="web", specification=read, extension={"stop_delay_ms": 1000}
        )
        has(said, "extension lacks container, ports")
        call(fleet, "/v1/job-control/apply", id="web", specification={**read, "tasks": 2})
        has(fleet("job export web"), 'image = "localhost/web:1"', "tasks = 2")

        read["options"]["files"].pop()
        call(fleet, "/v1/job-operations/apply", id="web", specification=read, extension={"stop_delay_ms": 1000})
        assert "container" not in call(fleet, "/v2/jobs/get", id="web")["definition"]


def test_a_program_of_the_older_api_that_knows_the_extension_may_remove_an_option():
    with started() as fleet:
        ports = [{"name": "http"}]
        plain = {"type": "JOB_TYPE_SERVICE", "argv": ["true"], "ports": ports, "stop_delay_ms": 1000}
        call(fleet, "/v2/jobs/apply", id="web", definition=plain)
        read = {"id": "web", "specification": call(fleet, "/v1/jobs/get", id="web")["job"]["specification"]}

        blind = {"publish": [{"key": "web/{task}"}]}
        has(refusal(fleet, "/v1/job-operations/apply", **read, extension=blind), "extension lacks ports, stop_delay_ms")
        call(fleet, "/v1/job-operations/apply", **read, extension={"ports": ports})
        assert call(fleet, "/v2/jobs/get", id="web")["definition"]["stop_delay_ms"] == "0"


def assert_level_10_is_kept_until_no_job_needs_it(fleet):
    file = 'id = "calm"\ntype = "service"\ncommand = ["true"]\ntasks = 0\nplacement.required = ["zone = a", "!spot"]\n'
    has(fleet("job apply - --watch", file), "scaled to 0 tasks")
    assert fleet("job export calm") == file
    has(fleet("job apply -", file), "unchanged")
    has(fleet("job plan -", file.replace("!spot", "!gpu")), '- placement.required = ["zone = a", "!spot"]', "!gpu")
    assert fleet.json("job show calm")["placement"] == {"required": ["zone = a", "!spot"]}

    read = call(fleet, "/v1/jobs/get", id="calm")["job"]["specification"]
    has(refusal(fleet, "/v1/job-control/apply", id="calm", specification={**read, "tasks": 2}), "cannot express")

    has(fleet("level hold 9", code=1), "job calm", "!label")
    fleet("job cancel calm --watch")
    fleet("job delete calm")
    fleet("job scale web 0")
    has(fleet("level hold 9", code=1), "job web has 0 tasks")
    fleet("job scale web 2")
    fleet("level hold 9")

    has(fleet("job apply -", file, 1), "line 5: placement.required is", "feature level 9")
    has(fleet("job apply -", file.replace("!spot", "spot"), 1), "line 4: tasks is 0", "feature level 9")
    has(fleet("job scale web 0", code=1), "feature level 9")
    has(fleet("job scale web 3"), "updated")


def test_an_exported_job_applies_without_a_change():
    with started() as fleet:
        binary = {"path": "logo", "content": "/wD+"}
        call(fleet, "/v2/jobs/apply", id="web", definition={**WEB, "files": [binary]})

        for form in ("", "-o json"):
            file = fleet(f"job export web {form}")
            has(file, "/wD+")
            has(fleet("job apply -", file), "unchanged")

        fleet("job submit --id once -- true")
        has(fleet("job export once"), "inherit_environment = true")
        has(fleet("job scale once 2", code=1), "not of the type service")

        assert_level_10_is_kept_until_no_job_needs_it(fleet)
