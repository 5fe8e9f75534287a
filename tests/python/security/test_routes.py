"""Every method that the server lists by reflection, and every request of its stream, with and without the right to it."""

import base64
import collections
import json
import re
import time
from typing import Any

from fixture import Https, Secured, first_answer
from google.protobuf import descriptor_pool, json_format, message_factory
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase
from members import b64

# By the names of their requests. All others need the role root, so a new method fails here until its right is thought of.
NEEDS = {
    "nothing": "Authenticate AuthStatus HealthCheck GetAuthorities Enroll Renew GetProgress",
    "a user": "Status GetLeader ListMembers MemberList Overview ListUsers ServerReflection RequestBatch OpenSession LeaseGrant LeaseLeases GetRegistry "
    "ListPolicies Examine LogOut GetLoad",
    "read keys": "Get List Range Watch Leader LeaseTimeToLive",
    "write keys": "Put PutBatch Delete DeleteRange Txn Keys ChangeKeys LeaseKeepAlive LeaseRevoke Unlock",
    "readwrite keys": "CompareAndSet Lock Campaign Proclaim Resign",
    "read jobs": "GetJob ListJobs WatchJob JobLogs DescribeJob LocateAttempt ReadOutput ListEndpoints GetVersion ListVolumes",
    "write jobs": "SubmitJob DeleteJob ApplyJob ApplyExtended ControlJob RunJob RetryJob PromoteJob DeleteVolume",
    "readwrite jobs": "CancelJob PlanJob",
    "read executors": "ListExecutors GetExecutor",
    "write executors": "RemoveExecutor DrainExecutor",
    "write agents": "RegisterExecutor DeregisterExecutor Heartbeat Engine",
    "write members": "ChangeMembers TransferLeader DisarmAlarm HoldLevel MemberAdd MemberRemove MemberUpdate MemberPromote MoveLeader Alarm",
    "read collections": "GetCollection ListCollections GetPartition ListPartitions ListSegments GetParticipant ListParticipants GetStatistics "
    "GetTenant ListTenants ReadFeed Has Describe DescribePartition GetSegment ListChannels GetTicks ListQueryNodes GetRoutes ListGarbage",
    "write collections": "CreateCollection DropCollection CreatePartition DropPartition AssignSegments ReportRows SealSegments Define Tick "
    "RegisterParticipant RemoveParticipant ReportStatistics CreateTenant DropTenant Join ParticipantHeartbeat ReportChannel ConfigureTicks "
    "Load Release ReportCopies DrainQueryNode ReplaceSegments RegisterSegment DeleteSegment ForgetGarbage",
    "readwrite collections": "Flush",
    "write timestamps": "AllocateTimestamps AllocateIds",
    "read configuration": "GetConfiguration",
    "write configuration": "Configure",
    "read sources": "ListSources ListWorkers",
    "write sources": "ChangeSources Skip",
    "read application": "QueryApplication ApplicationStatus",
    "write application": "CallApplication",
    "read simulations": "ReadCluster",
    "write workers": "RegisterWorker WorkerHeartbeat LeaveWorker",
}
NEED = collections.defaultdict(lambda: "root", {name: right for right, names in NEEDS.items() for name in names.split()})
AREAS = {right.split()[1] for right in NEEDS if right.startswith(("read", "write"))}
OF_MASTERS = ("RaiseAlarm", "ClearAlarm")
# Half of HTTP_IDLE, after which the master closes a connection.
REUSE_SECONDS = 60
# The methods that have a second path.
ALIASES = {
    "quorate.v2.Collections.Describe": "/v1/collections/describe",
    "quorate.v2.Collections.DescribePartition": "/v1/collections/describe-partition",
}

KEY = {"key": b64("k/1")}
TXN = {"success": [{"request_put": KEY}]}
LEADER = {"leader": {**KEY, "name": b64("k"), "rev": 1}}
# Where plain values would be refused as invalid, before anybody looks at rights.
VALID: dict[str, dict[str, Any]] = {
    "Txn": TXN,
    "PutBatch": {"puts": [KEY]},
    "Keys": {"txn": TXN},
    "ChangeKeys": {"change": {"txn": TXN}},
    "Watch": {"create_request": KEY},
    "Leader": {"name": b64("k")},
    "Proclaim": LEADER,
    "Resign": LEADER,
    "LeaseTimeToLive": {"keys": True},
    "CompareAndSet": {"absent": True},
    "Alarm": {"action": "DEACTIVATE", "alarm": "NOSPACE"},
    "MemberAdd": {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True},
    "MemberUpdate": {"peerURLs": ["http://127.0.0.1:2"]},
    "ChangeMembers": {"changes": [{"remove": 9}]},
    "SubmitJob": {"specification": {"type": 1, "argv": ["true"]}},
    "ApplyJob": {"specification": {"type": 1, "argv": ["true"]}},
    "ApplyExtended": {"specification": {"type": 1, "argv": ["true"]}},
    "quorate.v2.ApplyJobRequest": {"definition": {"type": 1, "argv": ["true"]}},
    "quorate.v2.PlanJobRequest": {"definition": {"type": 1, "argv": ["true"]}},
    "quorate.v2.RegisterExecutorRequest": {"released": {"name": "x", "address": "127.0.0.1:1", "slots": 1, "incarnation": 9, "directory": 9}, "requested_ns": 1, "level": 11},
    "DeleteVolume": {"id": {"job": "x", "name": "x"}, "directory": 9},
    "quorate.v2.HeartbeatRequest": {"released": {"executor": 9, "incarnation": 9}},
    "quorate.v2.WorkerHeartbeatRequest": {"released": {"name": "x", "incarnation": 9}},
    "Skip": {"task": "x", "source": "x", "at": "1", "password": ""},
    "CreateToken": {"role": 2},
    "RevokeToken": {"token": "x"},
    "RemoveNode": {"node": "x"},
    "SetLifetime": {"lifetime_ms": 60_000},
    "ChangeEnrollment": {"set_lifetime_ms": 60_000},
    "CallApplication": {"command": "1"},
    "QueryApplication": {"query": "1"},
    "ControlJob": {"action": 1},
    "ChangeRegistry": {"delete_project": "x"},
    "ChangeSources": {"remove_worker": "none"},
    "Engine": {"cleaned": 1},
    "RegisterExecutor": {"address": "127.0.0.1:1"},
    "RegisterParticipant": {"role": 1, "address": "127.0.0.1:1"},
    "CreateCollection": {"fields": [{"name": "id", "type": "FIELD_TYPE_INT64", "primary_key": True}]},
    "GetCollection": {"id": 0},
    "AssignSegments": {"demands": [{"collection": 1, "rows": 1}]},
    "Define": {"drop_collection": {"name": "x"}},
    "ReadFeed": {"feed": 1},
    "Join": {"role": 1},
    "ReportChannel": {"ownership": {"collection": 9, "epoch": 9}},
    "ConfigureTicks": {"settings": {"interval_ms": 50}},
    "ReplaceSegments": {"segments": [9], "rows": 1, "location": "x"},
    "RegisterSegment": {"rows": 1, "location": "x"},
    "ForgetGarbage": {"segments": [9]},
    # It reads before it seals, so only a collection that exists shows that it needs both rights.
    "Flush": {"collection": "kept"},
    "Configure": {"delete_keys": ["x"]},
    "GetConfiguration": {"keys": ["x"]},
    "ChangeUsers": {"add_role": "x"},
    "AuthRoleGrantPermission": {"perm": KEY},
}
FILLED = "key name id ID lease user role password collection count executor incarnation slots participant tick revision targetID timestamp".split()


def short(kind: Any) -> str:
    return str(kind.name).removesuffix("Request")


def user_of(right: str) -> str:
    return right.replace(" ", "-")


def refusal_in(answer: str) -> str:
    return "".join(re.findall("user name is empty|permission denied|by itself", answer)[:1])


class Trial:
    def __init__(self, cluster: Secured) -> None:
        self.cluster, self.root, self.sequence = cluster, cluster.https("root"), 0
        self.channels, self.sessions = {"": cluster.channel("")}, {"": "1"}
        # Handshakes are the dearest part, so each user keeps a connection. It is listed with the time of its last use.
        self.idle: dict[str, tuple[Https, float]] = {}
        self.needs_lease = True
        self.foreign = self.root("/v1/sessions/open", {"ttl_ms": 600_000})["session"]
        self.root("/v1/collections/create", {"name": "kept", **VALID["CreateCollection"]})
        everything = {(mode, area) for mode in ("read", "write") for area in AREAS}
        self.add("a-user", set())
        self.add("not-root", everything)
        for right in list(NEEDS)[2:]:
            mode, area = right.split()
            needed = {it for it in everything if it[0] in mode and it[1] == area}
            self.add(user_of(right), needed)
            self.add(f"not-{user_of(right)}", everything - {min(needed)})

    def add(self, name: str, rights: set[tuple[str, str]]) -> None:
        self.root("/v3/auth/role/add", {"name": name})
        for area in AREAS:
            if mode := "".join(sorted(mode for mode, of in rights if of == area)):
                key, end = ("\0", "\0") if area == "keys" else (f"/_frame/{area}/", f"/_frame/{area}0")
                self.root("/v3/auth/role/grant", {"name": name, "perm": {"permType": mode.upper(), "key": b64(key), "range_end": b64(end)}})
        self.cluster(f"user add {name} --role {name} --no-password")
        self.cluster.issue(name)
        self.channels[name] = self.cluster.channel(name)
        self.sessions[name] = self.cluster.https(name)("/v1/sessions/open", {"ttl_ms": 600_000})["session"]

    def body(self, kind: Any, user: str) -> dict[str, object]:
        """Lease 9 has a key, which leads the election k."""
        if self.needs_lease:
            self.root.tries("/v3/lease/grant", {"ID": 9, "TTL": 600})
            self.root("/v3/kv/put", {**KEY, "lease": 9})
        self.sequence += 1
        own = {"session": self.foreign, "request_id": {"session": self.sessions[user], "sequence": self.sequence, "lowest_open": 1}}
        fields = [it for it in kind.fields if it.name in FILLED and not it.message_type]
        plain = {it.name: {it.TYPE_STRING: "x", it.TYPE_BYTES: b64("x")}.get(it.type, 9) for it in fields}
        valid = VALID.get(kind.full_name) or VALID.get(short(kind), {})
        return {**plain, **{name: value for name, value in own.items() if name in kind.fields_by_name}, **valid}

    def grpc(self, method: Any, body: dict[str, object], user: str) -> str:
        request = json_format.ParseDict(body, message_factory.GetMessageClass(method.input_type)()).SerializeToString()
        return self.noted(str(first_answer(self.channels[user], f"/{method.containing_service.full_name}/{method.name}", request)))

    def json(self, path: str, body: dict[str, object], user: str) -> str:
        https, used = self.idle.pop(user, (None, 0.0))
        if not https or time.monotonic() - used > REUSE_SECONDS:
            https = self.cluster.https(user)

        response = https.open(path, body)
        answer = response.readline().decode()
        # A stream need not end.
        if not response.chunked and not response.will_close:
            response.read()
            self.idle[user] = https, time.monotonic()
        return self.noted(answer)

    def noted(self, answer: str) -> str:
        """Only a call that was let through can have ended the lease, or changed its key."""
        self.needs_lease = not refusal_in(answer)
        return answer


def cases(kind: Any) -> list[tuple[str, str]]:
    """Users, each with its refusal. Those that lack the right have all others."""
    need, nobody = NEED[short(kind)], ("", "user name is empty")
    parts = [need, need.removeprefix("read")] if need.startswith("readwrite") else [need]
    lacking = [(f"not-{user_of(part)}", "permission denied") for part in parts]
    return {"nothing": [("", "")], "a user": [nobody, ("a-user", "")], "root": [nobody, *lacking]}.get(need, [nobody, *lacking, (user_of(need), "")])


def test_every_method_and_route_needs_its_right_and_no_other() -> None:
    with Secured() as cluster:
        cluster.start()
        cluster.enable()
        trial, reflection = Trial(cluster), ProtoReflectionDescriptorDatabase(cluster.channel("root"))
        pool: Any = descriptor_pool.DescriptorPool(reflection)
        methods = [method for name in reflection.get_services() for method in pool.FindServiceByName(name).methods]
        paths = {path.replace("-", ""): path for path in json.loads(cluster.https().tries("/v1/openapi.json")[1])["paths"]}
        said = []
        for method in methods:
            own = method.full_name.removeprefix("quorate").replace(".", "/").lower()
            routes = [paths.pop(own)] if own in paths else []
            routes += [paths.pop(ALIASES[method.full_name].replace("-", ""))] if method.full_name in ALIASES else []
            for user, words in cases(method.input_type):
                said.append((method.full_name, user, words, trial.grpc(method, trial.body(method.input_type, user), user)))
                said += [(path, user, words, trial.json(path, trial.body(method.input_type, user), user)) for path in routes]
        for field in pool.FindMessageTypeByName("quorate.v1.ClientRequest").fields:
            for user, words in [("not-root", "by itself")] if short(field.message_type) in OF_MASTERS else cases(field.message_type):
                batch = {"requests": [{"request": {field.name: trial.body(field.message_type, user)}}]}
                said.append((field.name, user, words, trial.grpc(pool.FindMethodByName("quorate.v1.Requests.Exchange"), {**batch}, user)))
        added = pool.FindMessageTypeByName("quorate.v2.AddedRequest")
        for field in added.fields:
            for user, words in cases(field.message_type):
                request = json_format.ParseDict({field.name: trial.body(field.message_type, user)}, message_factory.GetMessageClass(added)())
                carried = {"added": [{"request": base64.b64encode(request.SerializeToString()).decode()}]}
                said.append((field.full_name, user, words, trial.grpc(pool.FindMethodByName("quorate.v2.Calls.Exchange"), {**carried}, user)))
        wrong = [it for it in said if refusal_in(it[3]) != it[2]]
        assert not wrong, "\n".join(f"{name} as {user!r}, not {words!r}: {answer[:200]}" for name, user, words, answer in wrong)
        assert set(paths) == {"/v1/data", "/v1/data/{key}"} and len(methods) > 100, paths
        for path, pair in (("/v1/data", {"k": "k", "v": ""}), ("/v1/data/k", {"v": ""}), ("/v1/data/k", None)):
            assert [cluster.https(user).tries(path, pair)[0] for user in ("", "a-user", "root")] == [401, 403, 200], path
        assert [cluster.https(user).tries("/metrics")[0] for user in ("", "a-user")] == [401, 200]
        for path, body in (("jobs", None), ("jobs/x", None), ("executors", None), ("jobs", {"type": "x"}), ("jobs/x/cancel", {}), ("leader/resign", {})):
            assert [cluster.https(user).tries(f"/api/v1/{path}", body)[0] for user in ("", "a-user")] == [401, 403], path
        for path, body in (("sources", None), ("tasks/x/status", None), ("cluster/workers", None), ("tasks/x/stop", {}), ("sources/x/enable", {})):
            assert [cluster.https(user).tries(f"/api/v1/{path}", body)[0] for user in ("", "a-user")] == [401, 403], path
        print(f"{len(methods)} methods, {len(said)} calls")
