"""The examples of job types, their resources in a real object store, and the routes of TiFlow's engine."""

import http.client
import json
import pathlib
import sys
import uuid
from typing import Any

import pytest
from fleet import Fleet, has, started
from members import PORTS, SOON, b64, run, wait_until
from programs import EXAMPLES, ROOT, TOOLS


def detail(fleet: Fleet, job: str) -> str:
    return str(fleet.json(f"job show {job}")["progress"]["detail"])


def test_a_job_goes_on_from_its_checkpoints_when_its_executor_dies() -> None:
    with started() as fleet:
        first = fleet.agent("one")
        fleet(f"job-type register counter -- {EXAMPLES}/counter")
        has(fleet.apply(code=1, id="bad", type="counter", config="many"), "config must be the number")
        fleet.apply("", id="count", type="counter", config_base64=b64("40"))
        fleet.until("kv list /_jobs/count/ --keys-only", "/a\n")
        first.kill()
        fleet.agent("two")
        fleet("job watch count")
        assert detail(fleet, "count") == "counted 120"
        assert int(fleet("job logs count.a").split()[-1]) > 0
        fleet("job delete count")
        wait_until("its keys are gone", lambda: not fleet.json("kv list /_jobs/")["items"])


def test_resources_carry_files_between_workers_and_go_with_their_job() -> None:
    with started() as fleet:
        store, bucket = f"127.0.0.1:{next(PORTS)}", pathlib.Path("store/bucket")
        bucket.mkdir(parents=True)
        settings = ("HOME=.", "MINIO_ROOT_USER=tester", "MINIO_ROOT_PASSWORD=password", "MINIO_BROWSER=off", "MINIO_UPDATE=off")
        fleet.start("env", *settings, TOOLS / "minio/bin/minio", "server", "--address", store, "store").says("API:")
        for name, key in (("one", "password"), ("two", "password"), ("wrong", "guess")):
            keys = ("AWS_ACCESS_KEY_ID=tester", f"AWS_SECRET_ACCESS_KEY={key}", "NO_PROXY=*")
            fleet.agent(name, "--s3-url", f"http://{store}/bucket/test", "--labels", f"key={key}", environment=keys)
        fleet(f"job-type register words -- {EXAMPLES}/word_count")
        for job, kind, key in (("here", "local", "password"), ("there", "s3", "password"), ("denied", "s3", "guess")):
            more: dict[str, Any] = {"environment": {"STORE": kind}, "placement": {"required": f"key = {key}"}, "retry": {"max_failures": 1}}
            fleet.apply(code=int(key == "guess"), id=job, type="words", config="Grün ist grün\nist es" if key == "password" else "x", **more)
        assert detail(fleet, "here") == detail(fleet, "there") == '{"es": 1, "grün": 2, "ist": 2}'
        has(fleet("job logs denied.split-0"), "403 Forbidden SignatureDoesNotMatch")
        fleet.apply(id="curious", inherit_environment=True, command='test "$NO_PROXY$AWS_SECRET_ACCESS_KEY" = "*"', retry={"max_failures": 1})

        def files() -> list[int]:
            return [len(list(pathlib.Path().glob(it))) for it in ("*/job-resources/*/*", f"{bucket}/test/quorate-resources/*/*/*")]

        assert files() == [4, 4]
        fleet("job delete here there")
        wait_until("the records are gone", lambda: not fleet.json("kv list /_frame/resources/")["items"])
        assert files() == [0, 0]


@pytest.mark.parametrize("has_client", [False, True])
def test_a_job_type_in_python(has_client: bool) -> None:
    """The stubs and the Python client are both in a package named `quorate`."""
    with started() as fleet:
        protos = ROOT / "proto/proto"
        run(sys.executable, "-m", "grpc_tools.protoc", f"-I{protos}", "--python_out=.", "--grpc_python_out=.", *protos.glob("quorate/v1/*.proto"))
        fleet.agent("one")
        path = f"{pathlib.Path.cwd()}:{ROOT}/net/python" if has_client else str(pathlib.Path.cwd())
        words, environment = f"{sys.executable} {ROOT}/net/examples/squares.py", {"PYTHONPATH": path}
        fleet(f"job-type register squares -- {words}")
        fleet.apply(id="sum", type="squares", config="3 4", environment=environment)
        assert detail(fleet, "sum") == "25"
        fleet(f"job-type register stranger -- env QUORATE_BROKER_TOKEN=guess {words}")
        fleet.apply(code=1, id="stranger", type="stranger", environment=environment, retry={"max_failures": 1})
        has(fleet("job logs stranger"), "UNAUTHENTICATED")


def test_the_routes_of_the_engine_have_its_shapes_and_errors() -> None:
    with started() as fleet:

        def call(method: str, path: str, **body: object) -> Any:
            connection = http.client.HTTPConnection(fleet.address, timeout=SOON)
            connection.request(method, f"/api/v1/{path}", json.dumps(body) if body else None)
            response = connection.getresponse()
            answer = json.loads(response.read() or "null")
            return answer if response.status == 200 else f"{response.status} {answer['code']}"

        fleet.agent("one", "--labels", "zone=a")
        fleet(f"job-type register FakeJob -- {EXAMPLES}/counter")
        assert call("GET", "leader") == {"advertise_addr": fleet.address}
        assert call("POST", "leader/resign") == {}
        assert call("GET", "masters") == {"masters": [{"id": "1", "name": "master-1", "address": fleet.address, "is_leader": True}]}
        assert call("POST", "executors/register", name="two", address="127.0.0.1:1", labels={"a": "b"})["id"] == "2"
        assert [it["labels"] for it in call("GET", "executors")["executors"]] == [{"zone": "a"}, {"a": "b"}]
        job = {"id": "x", "type": "FakeJob", "config": b64("9999"), "selectors": [{"label": "zone", "target": "a", "op": "Eq"}]}
        assert call("POST", "jobs?tenant_id=t&project_id=p", **job) == {**job, "state": "Created", "detail": "", "error": None}
        short = str(uuid.UUID(call("POST", "jobs", type=4, config=b64("1"))["id"]))
        fleet(f"job watch {short}")
        first = call("GET", "jobs?page_size=1&type=FakeJob")
        assert [(it["state"], it["detail"], it["config"]) for it in first["jobs"]] == [("Finished", b64("counted 3"), "")]
        rest = call("GET", f"jobs?page_token={first['next_page_token']}&include_config=true&state=Running")
        assert rest == {"jobs": [{**job, "state": "Running", "detail": "", "error": None}], "next_page_token": ""}
        assert [call("GET", f"jobs/{it}/status") for it in ("x", short, "y")] == [None, "400 DFLOW:ErrJobNotRunning", "404 DFLOW:ErrJobNotFound"]
        assert call("POST", "jobs", **job) == "409 DFLOW:ErrJobAlreadyExists"
        wrong: list[dict[str, object]] = [{"type": "CDC"}, {"id": "-"}, {"config": "?"}, {"selectors": [{"label": "a", "op": "Less"}]}]
        assert {call("POST", "jobs", **{**job, "id": "y", **it}) for it in wrong} == {"400 DFLOW:ErrInvalidArgument"}
        assert call("DELETE", "jobs/x") == "400 DFLOW:ErrJobNotTerminated"
        assert call("POST", "jobs/x/cancel")["state"] == "Canceling"
        wait_until("it is canceled", lambda: call("POST", "jobs/x/cancel")["state"] == "Canceled")
        assert [call("DELETE", "jobs/x"), call("GET", "jobs/x")] == [{}, "404 DFLOW:ErrJobNotFound"]
