"""Holds /v1/openapi.json against a master, with schemathesis.

Random requests are mostly refused, and so say little about the schemas of answers. Therefore each route first gets one that succeeds.
The cluster has no agent, so no random command is run.
"""

import contextlib
import http.client
import json
import pathlib
import socket
from collections.abc import Iterator
from typing import Any

import hypothesis
import jsonschema_rs
import requests
import schemathesis
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from masters import Secured, secured
from members import SOON, b64, wait_until
from schemathesis import GenerationMode

SEED = 1
EXAMPLES = {GenerationMode.POSITIVE: 10, GenerationMode.NEGATIVE: 4}
CHECKS = ["not_a_server_error", "status_code_conformance", "content_type_conformance", "response_schema_conformance"]
NOT_RANDOM = {
    "jobs/watch": "its stream need not end",
    "feeds/watch": "its stream never ends",
    "/v2/collections/watch": "its stream never ends",
    "/v2/routes/watch": "its stream never ends",
    "cluster/change-members": "another voter would take the majority away",
    "cluster/hold-level": "a lower level would switch other routes off",
    "requests/exchange": "it carries every other request, the last two among them",
}
# A join token, or a node's key, takes the place of a login.
OPEN = {f"/v2/enrollment/{it}" for it in ("get-authorities", "enroll", "renew", "get-progress")}
NEVER_DONE = {
    "jobs/logs": "it needs an agent; an example of docs/reference/http.md calls it",
    "job-control/read-output": "it needs an agent; the stage jobs reads output",
    "/v2/volumes/delete": "it needs an agent; the stage jobs deletes volumes",
    "/v2/job-actions/promote": "it needs an agent; the stage jobs promotes canaries",
    "/v2/application/call": "it needs an application; the stage jobs calls one",
    "/v2/application/query": "it needs an application; the stage jobs queries one",
    "/v2/sources/skip": "it needs a worker that has paused; the stage sources skips",
    "/v2/logins/log-out": "it needs a token; the stage dashboard logs out",
}


def path_of(route: str) -> str:
    """A route of /v1 is named without that prefix."""
    return route if route.startswith("/") else f"/v1/{route}"


class Api:
    def __init__(self, cluster: Secured, session: requests.Session, address: str) -> None:
        self.url, self.session, self.address = f"https://{cluster.masters[0].client}", session, address
        session.trust_env, session.verify, session.cert = False, str(cluster.certs / "ca.pem"), cluster.pair("root")
        self.description = session.get(f"{self.url}/v1/openapi.json", timeout=SOON).json()
        # The certificate is the login. Random passwords would keep most requests out.
        self.schema = schemathesis.openapi.from_dict({**self.description, "security": []})
        self.routes = {path.removeprefix("/v1/") for path in self.description["paths"] if not path.startswith("/v1/data")}
        self.certs = cluster.certs
        self.done: set[str] = set()
        self.sent = 0

    def line(self, route: str, text: bytes) -> Any:
        """Checks one line of a stream, which schemathesis does not look into."""
        content = self.description["paths"][path_of(route)]["post"]["responses"]["200"]["content"]
        line = json.loads(text)
        jsonschema_rs.validate({**content["application/x-ndjson"]["schema"], "components": self.description["components"]}, line)
        assert list(line) in (["result"], ["error"]), line
        return line.get("result")

    def send(self, route: str, case: Any) -> Any:
        self.sent += 1
        made = case.as_transport_kwargs(self.url)
        response = self.session.post(made["url"], data=made.get("data"), json=made.get("json"), timeout=SOON)
        case.validate_response(response, checks=[getattr(schemathesis.checks, name) for name in CHECKS])
        if response.headers["content-type"] == "application/x-ndjson":
            for text in response.content.splitlines():
                self.line(route, text)
        return response

    def call(self, route: str, **body: Any) -> Any:
        response = self.send(route, self.schema[path_of(route)]["POST"].Case(body=body, media_type="application/json"))
        assert response.status_code == 200, f"{route}: {response.text}"
        self.done.add(route)
        return response.json()

    def stream(self, route: str, **body: Any) -> None:
        """Reads only the first line."""
        with self.session.post(f"{self.url}{path_of(route)}", json=body, stream=True, timeout=SOON) as response:
            assert response.headers["content-type"] == "application/x-ndjson", f"{route}: {response.text}"
            first = next(response.iter_lines())
            assert self.line(route, first), f"{route}: {first!r}"
        self.done.add(route)

    def fuzz(self, route: str, mode: GenerationMode) -> None:
        @hypothesis.seed(SEED)
        @hypothesis.settings(
            max_examples=EXAMPLES[mode],
            database=None,
            deadline=None,
            # A request changes the state, so a smaller one would not meet the same server.
            phases=[hypothesis.Phase.generate],
            suppress_health_check=list(hypothesis.HealthCheck),
        )
        @hypothesis.given(self.schema[path_of(route)]["POST"].as_strategy(mode))
        def check(case: Any) -> None:
            if isinstance(case.body, dict):
                # The master connects to an executor's address.
                if "address" in case.body:
                    case.body["address"] = self.address
                # A random session is unknown, and nothing behind that check would be reached.
                if mode is GenerationMode.POSITIVE and self.sent % 5:
                    case.body.pop("request_id", None)
                # Limits would slow the test down, and logins are to stay on.
                if route == "users/change":
                    case.body.pop("limit", None)
                    case.body.pop("disable", None)
            self.send(route, case)

        check()


def keys(api: Api) -> None:
    session, key = api.call("sessions/open")["session"], b64("colour")
    api.call("key-value-store/put", request_id={"session": session, "sequence": "1", "lowest_open": "1"}, key=key, value=b64("red"))
    api.call("key-value-store/compare-and-set", key=key, value=b64("red"), new_value=b64("blue"))
    api.call("key-value-store/get", key=key)
    api.call("key-value-store/list")
    api.stream("requests/exchange", requests=[{"number": "1", "request": {"get": {"key": key}}}])
    api.call("key-value-store/delete", key=key)
    api.call("sessions/keep", session=session)
    api.call("sessions/close", session=session)
    api.call("configuration/configure", set=[{"name": "a.b", "value": "1"}])
    api.call("configuration/get", keys=["a.b"])


def jobs(api: Api) -> None:
    executor = api.call("fleet/register", name="one", address=api.address, slots=1, incarnation="1", directory="1")["executor"]
    api.call("jobs/submit", id="one", specification={"type": "JOB_TYPE_BATCH", "argv": ["true"], "slots_per_task": 2})
    api.stream("fleet/heartbeat", executor=executor, incarnation="1", sequence="1")
    api.stream("jobs/watch", id="one")
    api.call("jobs/get", id="one", tasks=True)
    api.call("jobs/list")
    api.call("fleet/drain", executor=executor, drain="EXECUTOR_DRAIN_CLOSED")
    api.call("fleet/get", executor=executor)
    api.call("fleet/list")
    api.call("jobs/cancel", id="one")
    api.call("jobs/delete", id="one")
    api.call("job-control/change-registry", set_project={"name": "shop"})
    api.call("job-control/get-registry")
    for method in ("plan", "apply"):
        api.call(f"job-control/{method}", id="web", specification={"type": "JOB_TYPE_SERVICE", "argv": ["true"]})
    api.call("job-control/control", id="web", action="JOB_ACTION_PAUSE")
    api.call("job-control/describe", id="web")
    nightly = {"type": "JOB_TYPE_BATCH", "argv": ["true"], "options": {"schedule": {"cron": "@daily"}}}
    api.call("job-operations/apply", id="nightly", specification=nightly, extension={"ports": [{"name": "http"}]})
    api.call("jobs/cancel", id=api.call("job-operations/run", id="nightly")["id"])
    api.call("job-operations/list-endpoints")
    api.call("job-operations/list-policies")
    definition = api.call("/v2/jobs/get", id="nightly")["definition"]
    for method in ("plan", "apply"):
        api.call(f"/v2/jobs/{method}", id="nightly", definition=definition)
    api.call("/v2/jobs/list")
    run = api.call("/v2/job-actions/run", id="nightly", time="1769826600")["id"]
    api.call("jobs/cancel", id=run)
    api.call("/v2/job-actions/retry", id=run)
    api.call("/v2/jobs/get-version", id="nightly", version=1)
    api.call("/v2/fleet/list")
    api.call("/v2/volumes/list")
    api.call("/v2/application/status")
    api.call("/v2/fleet/get", executor=executor)
    api.call("fleet/remove", executor=executor)
    api.call("fleet/deregister", executor=executor, incarnation="1")


def collections(api: Api) -> None:
    fields = [{"name": "id", "type": "FIELD_TYPE_INT64", "primary_key": True}, {"name": "v", "type": "FIELD_TYPE_FLOAT_VECTOR", "dimension": 8}]
    collection = api.call("collections/create", name="photos", fields=fields)["id"]
    api.call("collections/get", name="photos")
    api.call("collections/list")
    api.call("collections/allocate-ids", count=1)
    for method in ("create", "get", "drop"):
        api.call(f"collections/{method}-partition", collection="photos", name="old")
    api.stream("timestamps/allocate-many", count=1)
    now = api.call("timestamps/allocate", count=1)["first"]
    api.call("feeds/define", timestamp=now, create_partition={"collection": "photos", "name": "new"})
    api.call("feeds/read", feed="FEED_DEFINITIONS")
    api.stream("feeds/watch", feed="FEED_DEFINITIONS")
    api.call("collections/list-partitions", collection="photos")
    api.call("segments/assign", demands=[{"collection": collection, "rows": 1}])
    api.call("segments/report", collection=collection)
    api.call("segments/seal", collection="photos")
    api.call("segments/list", collection=collection)
    reader = api.call("participants/register", role="PARTICIPANT_ROLE_QUERY_NODE", name="one", ttl_ms="60000")["id"]
    api.call("participants/tick", participant=reader)
    api.call("participants/report-statistics", participant=reader, collection=collection)
    api.call("participants/get-statistics", collection=collection)
    api.call("participants/get", id=reader)
    api.call("participants/list")
    api.call("participants/remove", id=reader)
    api.call("collections/drop", name="photos")
    api.call("tenants/create", name="shop")
    api.call("tenants/list")
    api.call("tenants/get", name="shop")
    api.call("tenants/drop", name="shop")


def store_segment(api: Api, writer: str, ownership: Any) -> str:
    """Takes one row through the life of a segment of `films`, as its proxy and its writer would."""
    (assignment,) = api.call("segments/assign", demands=[{"collection": ownership["collection"], "rows": 1}])["assignments"]
    segment = assignment["rooms"][0]["segment"]
    api.call("segments/seal", collection="films")

    def report(**more: Any) -> Any:
        tick = api.call("/v2/participants/heartbeat", participant=writer)["proxies_tick"]
        rows = [{"segment": segment, "rows": "1"}]
        return api.call("/v2/channels/report", participant=writer, ownership=ownership, tick=tick, position=b64("1"), segments=rows, **more)

    wait_until("the order to store", lambda: segment in report()["store"])
    report(stored=[{"segment": segment, "location": f"films/{segment}"}])
    return str(segment)


def places(api: Api) -> None:
    """Each list has an item when it is read, so that the schemas of items are checked too."""
    api.call("/v2/ticks/configure", settings={"reservation_ms": "500"})
    api.call("collections/create", name="films", fields=[{"name": "id", "type": "FIELD_TYPE_INT64", "primary_key": True}])
    assert api.call("/v2/collections/has", collection="films")["exists"]
    writer = api.call("/v2/participants/join", role="PARTICIPANT_ROLE_WRITER", name="writer", ttl_ms="60000")["id"]
    (taken,) = wait_until("a channel", lambda: api.call("/v2/participants/heartbeat", participant=writer)["take"])
    segment = store_segment(api, writer, taken["ownership"])
    assert api.call("/v2/segments/flush", collection="films")["statistics"]["flushed"] == "1"
    assert api.call("/v2/channels/list")["channels"][0]["writer"] == writer
    assert api.call("/v2/ticks/get")["writers"]["slowest"] == writer

    node = api.call("/v2/participants/join", role="PARTICIPANT_ROLE_QUERY_NODE", name="node", ttl_ms="60000", memory_bytes="1000000")["id"]
    api.call("/v2/collections/load", collection="films")
    (loading,) = wait_until("a segment to load", lambda: api.call("/v2/participants/heartbeat", participant=node)["load"])
    api.call("/v2/query-nodes/report", participant=node, loaded=[{"copy": loading["copy"]}])
    assert api.call("/v2/query-nodes/list")["nodes"][0]["segments"] == "1"
    assert api.call("/v2/segments/get", id=segment)["copies"][0]["node"] == node
    assert wait_until("routes", lambda: api.call("/v2/routes/get", collection="films")["routes"])[0]["nodes"] == [node]
    api.stream("/v2/routes/watch", collection="films")
    api.stream("/v2/collections/watch", name="films")
    for prefix in ("", "/v2/"):
        assert api.call(f"{prefix}collections/describe", name="films")["statistics"]["served"] == "1"
        assert api.call(f"{prefix}collections/describe-partition", collection="films", name="_default")["partition"]

    compacted = api.call("/v2/segments/replace", segments=[segment], rows="1", location="films/compacted")["id"]
    (loading,) = api.call("/v2/participants/heartbeat", participant=node)["load"]
    api.call("/v2/query-nodes/report", participant=node, loaded=[{"copy": loading["copy"]}])
    api.call("/v2/segments/delete", id=compacted)
    registered = api.call("/v2/segments/register", collection="films", rows="1", location="films/imported")["id"]
    api.call("/v2/segments/delete", id=registered)
    api.call("/v2/query-nodes/drain", participant=node)
    api.call("/v2/collections/release", collection="films")
    for participant in (writer, node):
        api.call("participants/remove", id=participant)
    wait_until("garbage", lambda: len(api.call("/v2/segments/list-garbage")["garbage"]) == 3)
    api.call("/v2/segments/forget-garbage", segments=[segment, compacted, registered])
    api.call("collections/drop", name="films")


def sources(api: Api) -> None:
    worker = {"name": "one", "incarnation": "1"}
    api.call("workers/register", ttl_ms="60000", **worker)
    api.call("sources/change", create={"sources": [{"config": {"name": "orders", "file": {"path": "orders.log"}}, "enable_relay": True}]})
    api.call("sources/change", start_task={"name": "copy", "sources": [{"name": "orders"}], "target": "copy"})
    api.call("workers/heartbeat", **worker)
    api.call("sources/list")
    api.call("/v2/sources/list")
    api.call("sources/list-workers")
    api.call("workers/leave", **worker)


def administration(api: Api) -> None:
    api.call("users/change", add_role="web")
    api.call("cluster/change-members", changes=[{"priority": {"id": "1", "priority": 1}}])
    api.call("cluster/transfer-leader", to="1")
    api.stream("cluster/save-snapshot")
    api.stream("/v2/backups/save-stale")
    api.stream("/v2/simulations/read-cluster")
    api.call("/v2/doctor/examine")
    api.call("/v2/overview/get-load")
    for route in "users/list overview/get cluster/status cluster/leader cluster/members cluster/hold-level cluster/disarm-alarm".split():
        api.call(route)


def enrollment(api: Api) -> None:
    def call(method: str, **body: Any) -> Any:
        return api.call(f"/v2/enrollment/{method}", **body)

    call("add-authority", certificate=(api.certs / "ca.pem").read_text(), key=(api.certs / "ca-key.pem").read_text())
    call("set-lifetime", lifetime_ms="3600000")
    call("get-authorities")
    invitation = call("create-token", role="NODE_ROLE_WORKER")

    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    request = builder.sign(ec.generate_private_key(ec.SECP256R1()), SHA256()).public_bytes(Encoding.PEM).decode()
    call("enroll", name="one", signing_request=request, **{it: invitation[it] for it in ("token", "secret", "role")})
    authority = call("get")["authorities"]["current"]["name"]
    call("renew", node="worker:one", signing_request=request, in_use={"issuer": authority, "trusted": [authority]})
    call("get-progress", node="worker:one", signing_request=request)

    call("revoke-token", token=invitation["token"])
    call("remove-node", node="worker:one")
    call("rotate-authority")


def without_login(api: Api) -> None:
    with requests.Session() as nobody:
        nobody.trust_env, nobody.verify = False, api.session.verify
        root, api.session = api.session, nobody
        for route in sorted(api.routes):
            response = api.send(route, api.schema[path_of(route)]["POST"].Case(body={}, media_type="application/json"))
            assert (response.status_code == 401) == (route not in OPEN), f"{route}: {response.text}"
        api.session = root


def data(api: Api) -> None:
    """These have other methods than POST, and a key in the path."""
    key = {"path_parameters": {"key": "plain"}}
    steps: list[tuple[str, str, int, dict[str, Any]]] = [
        ("", "POST", 200, {"body": {"k": "plain", "v": "1"}, "media_type": "application/json"}),
        ("/{key}", "POST", 200, {**key, "body": {"v": "2"}, "media_type": "application/json"}),
        *(("/{key}", method, status, key) for method, status in [("GET", 200), ("DELETE", 200), ("GET", 404)]),
    ]
    for path, method, status, parts in steps:
        case = api.schema[f"/v1/data{path}"][method].Case(**parts)
        made = case.as_transport_kwargs(api.url)
        response = api.session.request(method, made["url"], json=made.get("json"), timeout=SOON)
        case.validate_response(response, checks=[getattr(schemathesis.checks, name) for name in CHECKS])
        assert response.status_code == status, response.text


def late_body(cluster: Secured) -> None:
    """Clients that pool connections send the next request on the same one, unless the answer says that it is closed."""
    for path, token, status in [("/v1/jobs/list", "wrong", 401), ("/v1/nothing", "", 404)]:
        with contextlib.closing(http.client.HTTPSConnection(cluster.endpoints, timeout=SOON, context=cluster.context)) as connection:
            connection.request("POST", path, headers={"Content-Length": "2", "Authorization": f"Bearer {token}"})
            response = connection.getresponse()
            assert response.read() and response.status == status
            if not response.will_close:
                connection.send(b"{}")
            connection.request("GET", "/version")
            assert connection.getresponse().status == 200


def suite(program: pathlib.Path, tools: pathlib.Path, fuzzes: bool = False) -> Iterator[str]:
    hypothesis.configuration.set_hypothesis_home_dir(tools / "hypothesis")
    with secured(program, 1) as cluster, requests.Session() as session, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        api = Api(cluster, session, f"127.0.0.1:{closed.getsockname()[1]}")
        schemathesis.openapi.from_dict(api.description).validate()
        yield "the description is valid OpenAPI"
        for tour in (keys, data, jobs, collections, places, sources, administration, enrollment):
            tour(api)
        assert api.routes - api.done == set(NEVER_DONE), f"these need a request that succeeds: {api.routes - api.done}"
        yield f"{len(api.done)} of {len(api.routes)} routes succeed as described"
        assert set(NOT_RANDOM) <= api.routes
        routes = sorted(api.routes - set(NOT_RANDOM))
        for mode in EXAMPLES if fuzzes else ():
            api.sent = 0
            for route in routes:
                api.fuzz(route, mode)
            yield f"{api.sent} {mode.value} random requests to {len(routes)} routes are answered as described"
        late_body(cluster)
        yield "a refusal before the body has come does not lose the next request"
        without_login(api)
        yield "each route that needs a login answers 401 without one"
