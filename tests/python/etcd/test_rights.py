"""Quorate never gives more rights than etcd gave: both get the same flags, certificates and calls.

A case is a triple: where it is tried, by whom, and what. Each case that ends differently is in STRICTER.
"""

import contextlib
import functools
import http.client
import itertools
import json
import re
import socket
import ssl

import grpc
import h2.connection
import h2.events
import pytest
from chains import Files
from cluster import EtcdCluster
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from grpc_tools import protoc
from members import SOON, b64, run
from programs import PROGRAM, ROOT
from swapping import EVERYTHING, PASSWORDS, RELEASES, add_users

# One certificate has an empty common name on purpose.
pytestmark = pytest.mark.filterwarnings("ignore:Attribute's length")

# The tables are true of these releases, so those of ETCD_RELEASES are left out.
ETCDS = {"3.4": RELEASES[0] / "etcd", "3.5": RELEASES[1] / "etcd"}
each_release = pytest.mark.parametrize("release", [pytest.param("3.4", marks=pytest.mark.stage("extended")), "3.5"])

# The flags of the two ports are independent, so each start tries one set for each.
SKIP = "--experimental-peer-skip-client-san-verification"
STARTS = [
    {"trusted-ca-file": "--trusted-ca-file={roots}", "peer-trusted-ca-file": "--peer-crl-file={revoked}"},
    {
        "client-cert-auth": "--trusted-ca-file={root} --client-cert-auth --client-crl-file={revoked}",
        "peer-allowed-cn": "--peer-client-cert-auth --peer-cert-allowed-cn=root",
    },
    {
        "allowed-hostname": "--trusted-ca-file={root} --client-cert-allowed-hostname=a.in.test",
        "peer-allowed-hostname": f"--peer-cert-allowed-hostname=a.in.test {SKIP}",
    },
]

# The groups of chains that each set of flags tells apart.
GROUPS = {
    "trusted-ca-file": ["issuers"],
    "client-cert-auth": ["revoked"],
    "allowed-hostname": ["hosts"],
    "peer-trusted-ca-file": ["addresses", "revoked"],
    "peer-allowed-cn": ["common names"],
    "peer-allowed-hostname": ["hosts"],
}
WAYS = ["gRPC", "JSON"]


def cases(where, who, what="connect", releases=tuple(ETCDS)):
    """All combinations, each with its release. An argument is one name, or several."""
    parts = ([part] if isinstance(part, str) else part for part in (where, who, what))
    return set(itertools.product(releases, itertools.product(*parts)))


def of_strangers(what):
    return cases(WAYS, "nobody", what) | cases("gRPC", "unknown user", what)


# etcd 3.4 lacks this call, so it refuses even those who have every right.
UNKNOWN = {"auth status": cases("gRPC", ["root", "auth off"], "auth status", releases=["3.4"])}

# What etcd allows and Quorate refuses.
STRICTER = {
    "these need a user": of_strangers(["status", "member list", "alarm list", "lease grant", "lease list"]),
    "these need rights over the cluster": (
        cases(WAYS, "alice", ["compact", "alarm disarm", "move leader"])
        | of_strangers(["compact", "alarm disarm", "move leader"])
    ),
    "a lease needs the rights to its keys": (
        cases(WAYS, "alice", ["lease keys", "lease renew"]) | of_strangers(["lease keys", "lease renew"])
    ),
    "an operation needs the same rights within a transaction": (
        cases(WAYS, "alice", ["txn nested", "txn put and read", "txn put with lease"]) | of_strangers("txn nested")
    ),
    "an intermediate's policies must not be critical": cases("trusted-ca-file", "intermediate with critical policies"),
    "no email address passes constraints on those": cases(
        "trusted-ca-file",
        [
            "root permits email in.test: a@in.test",
            "intermediate permits email in.test: a@in.test",
            "intermediate excludes email in.test: a@out.test",
        ],
    ),
    "no URI of an intermediate passes constraints on those": cases(
        "trusted-ca-file", ["intermediate's own URI permitted", "intermediate's own URI not permitted"]
    ),
    "a wildcard must not cover an excluded host": cases(
        "trusted-ca-file", ["root excludes DNS a.in.test: *.in.test", "intermediate excludes DNS a.in.test: *.in.test"]
    ),
}

# Alice may read and write OWN, and may only write DROP. The lease HELD has the key OTHER.
OWN, DROP, OTHER = ({"key": b64(key)} for key in ("a", "drop", "other"))
HELD, NO_MEMBER = 1, 77

# The method of gRPC, the route of the gateway, and the request.
CALLS = {
    "get own": ("Range", "kv/range", OWN),
    "get other": ("Range", "kv/range", OTHER),
    "count all": ("Range", "kv/range", {**EVERYTHING, "count_only": True, "serializable": True}),
    "get from own on": ("Range", "kv/range", {**EVERYTHING, **OWN}),
    "put own": ("Put", "kv/put", OWN),
    "put other": ("Put", "kv/put", {**OTHER, "lease": HELD}),
    "put and read": ("Put", "kv/put", {**DROP, "prev_kv": True}),
    "put with lease": ("Put", "kv/put", {**OWN, "lease": HELD}),
    "txn compare": ("Txn", "kv/txn", {"compare": [OTHER]}),
    "txn unused branch": ("Txn", "kv/txn", {"failure": [{"request_put": OTHER}]}),
    "txn nested": ("Txn", "kv/txn", {"success": [{"request_txn": {"success": [{"request_range": OTHER}]}}]}),
    "txn put and read": ("Txn", "kv/txn", {"success": [{"request_put": {**DROP, "prev_kv": True}}]}),
    "txn put with lease": ("Txn", "kv/txn", {"success": [{"request_put": {**OWN, "lease": HELD}}]}),
    "watch own": ("Watch", "watch", {"create_request": OWN}),
    "watch other": ("Watch", "watch", {"create_request": OTHER}),
    "lease grant": ("LeaseGrant", "lease/grant", {"TTL": 600}),
    "lease list": ("LeaseLeases", "lease/leases", {}),
    "lease keys": ("LeaseTimeToLive", "lease/timetolive", {"ID": HELD, "keys": True}),
    "lease renew": ("LeaseKeepAlive", "lease/keepalive", {"ID": HELD}),
    "lease revoke": ("LeaseRevoke", "lease/revoke", {"ID": HELD}),
    "delete other": ("DeleteRange", "kv/deleterange", OTHER),
    "delete and read": ("DeleteRange", "kv/deleterange", {**DROP, "prev_kv": True}),
    "compact": ("Compact", "kv/compaction", {"revision": 2**40}),
    "status": ("Status", "maintenance/status", {}),
    "alarm list": ("Alarm", "maintenance/alarm", {}),
    "alarm disarm": ("Alarm", "maintenance/alarm", {"action": "DEACTIVATE", "alarm": "NOSPACE"}),
    "hash": ("Hash", "maintenance/hash", {}),
    "defragment": ("Defragment", "maintenance/defragment", {}),
    "snapshot": ("Snapshot", "maintenance/snapshot", {}),
    "move leader": ("MoveLeader", "maintenance/transfer-leadership", {"targetID": NO_MEMBER}),
    "member list": ("MemberList", "cluster/member/list", {}),
    "member add": ("MemberAdd", "cluster/member/add", {"peerURLs": ["PEER"], "isLearner": True}),
    "member update": ("MemberUpdate", "cluster/member/update", {"ID": NO_MEMBER, "peerURLs": ["PEER"]}),
    "member promote": ("MemberPromote", "cluster/member/promote", {"ID": NO_MEMBER}),
    "member remove": ("MemberRemove", "cluster/member/remove", {"ID": NO_MEMBER}),
    "auth status": ("AuthStatus", "auth/status", {}),
    "user list": ("UserList", "auth/user/list", {}),
    "user get alice": ("UserGet", "auth/user/get", {"name": "alice"}),
    "user get root": ("UserGet", "auth/user/get", {"name": "root"}),
    "user add": ("UserAdd", "auth/user/add", {"name": "root", "options": {"no_password": True}}),
    "user delete": ("UserDelete", "auth/user/delete", {"name": "root"}),
    "user grant": ("UserGrantRole", "auth/user/grant", {"user": "alice", "role": "none"}),
    "role list": ("RoleList", "auth/role/list", {}),
    "role get team": ("RoleGet", "auth/role/get", {"role": "team"}),
    "role get root": ("RoleGet", "auth/role/get", {"role": "root"}),
    "role grant": ("RoleGrantPermission", "auth/role/grant", {"name": "none", "perm": OTHER}),
    # These two come last, because they end tokens.
    "passwd alice": ("UserChangePassword", "auth/user/changepw", {"name": "alice", "password": PASSWORDS["alice"]}),
    "auth disable": ("AuthDisable", "auth/disable", {}),
}

# Some calls cannot succeed, so that they change nothing. To be told why, a caller must have passed the check of rights.
PASSED = re.compile("not found|already exists|invalid auth management|future revision|bad leader transferee")
REFUSED = re.compile(
    "permission denied|user name is empty|user (name )?not found|invalid auth token|CommonName of client"
    # From a release that lacks the call.
    "|unknown method|Not Found"
)


def is_allowed(error):
    assert not error or PASSED.search(error) or REFUSED.search(error), f"neither allowed nor refused: {error}"
    return not REFUSED.search(error)


def compile_methods(folder):
    """The descriptors of etcd's methods, by name."""
    protos, compiled = ROOT / "proto/proto", folder / "descriptors"
    sources = map(str, protos.glob("etcd/*.proto"))
    assert protoc.main(["protoc", f"-I{protos}", f"-o{compiled}", "--include_imports", *sources]) == 0

    pool = descriptor_pool.DescriptorPool()
    files = descriptor_pb2.FileDescriptorSet.FromString(compiled.read_bytes()).file
    added = [pool.AddSerializedFile(file.SerializeToString()) for file in files]
    return {it.name: it for file in added for service in file.services_by_name.values() for it in service.methods}


def reaches_services(stream):
    """Quorate's peer port speaks only gRPC. It tells only those whom it lets in that a method does not exist."""
    client = h2.connection.H2Connection()
    client.initiate_connection()
    target = {":method": "POST", ":scheme": "https", ":authority": "peer", ":path": "/none/None"}
    client.send_headers(1, [*target.items(), ("content-type", "application/grpc")], end_stream=True)
    stream.sendall(client.data_to_send())

    while data := stream.recv(4096):
        for event in client.receive_data(data):
            if isinstance(event, h2.events.ResponseReceived):
                # UNIMPLEMENTED, or FAILED_PRECONDITION.
                return {b"12": True, b"9": False}[dict(event.headers)[b"grpc-status"]]
    return False


class Server(EtcdCluster):
    """One member of either program, with TLS at both ports."""

    def __init__(self, program, files, methods, flags):
        own = [f"--{side}{kind}-file={files.chains['member']}" for side in ("", "peer-") for kind in ("cert", "key")]
        quick = ("--bcrypt-cost=4", "--heartbeat-interval=50", "--election-timeout=250")
        flags = f"--peer-trusted-ca-file={{root}} {flags}".split()
        super().__init__(program, 1, *own, *quick, *(flag.format_map(vars(files)) for flag in flags))

        self.files, self.methods, self.member = files, methods, self.members[0]
        self.is_quorate = program == PROGRAM
        self.member.url = self.member.url.replace("http", "https")
        self.member.peer = self.member.peer.replace("http", "https")

        # Handshakes are the dearest part, so calls share their connections.
        self.channel = functools.cache(self.new_channel)
        self.gateway = functools.cache(lambda chain: self.enter_context(self.connection(chain, self.member.port)))

    def connection(self, chain, port, source="127.0.0.1"):
        options = {"timeout": SOON, "source_address": (source, 0), "context": self.files.context(chain)}
        return contextlib.closing(http.client.HTTPSConnection("127.0.0.1", port, **options))

    def new_channel(self, chain):
        own = self.files.chains[chain].read_bytes()
        credentials = grpc.ssl_channel_credentials(self.files.root.read_bytes(), own, own)
        return self.enter_context(grpc.secure_channel(self.member.client, credentials))

    def lets_in(self, chain, port, source="127.0.0.1"):
        """Both programs check names after the handshake, so only an answer tells."""
        with self.connection(chain, port, source) as connection:
            try:
                if self.is_quorate and port == self.member.peer_port:
                    connection.connect()
                    return reaches_services(connection.sock)

                connection.request("GET", "/version")
                response = connection.getresponse()
            except (ssl.SSLError, ConnectionResetError, BrokenPipeError):
                return False

            # Quorate tells a refused caller the reason.
            assert response.status == 200 or b"this port is only for" in response.read()
            return response.status == 200

    def talks_to(self, chain, host="127.0.0.1"):
        """Whether the member sends anything to a learner whose peer port shows this chain."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.files.chains[chain])
        context.set_alpn_protocols(["h2", "http/1.1"])

        with socket.create_server(("127.0.0.1", 0)) as listener, contextlib.ExitStack() as at_end:
            url = f"https://{host}:{listener.getsockname()[1]}"
            added, error = self.by_grpc("member", {}, "MemberAdd", {"peerURLs": [url], "isLearner": True})
            assert not error
            self.settle()
            at_end.callback(self.settle)
            at_end.callback(self.by_grpc, "member", {}, "MemberRemove", {"ID": added.member.ID})

            listener.settimeout(SOON)
            caller = listener.accept()[0]
            caller.settimeout(SOON)
            try:
                with context.wrap_socket(caller, server_side=True) as stream:
                    return bool(stream.recv(1))
            except (ssl.SSLError, ConnectionResetError, BrokenPipeError):
                return False

    def by_grpc(self, chain, headers, name, body):
        """The first answer, and the error."""
        method = self.methods[name]
        request, response = map(message_factory.GetMessageClass, (method.input_type, method.output_type))
        path = f"/{method.containing_service.full_name}/{name}"
        kind = self.channel(chain).unary_stream if method.server_streaming else self.channel(chain).unary_unary
        call = kind(path, request.SerializeToString, response.FromString)

        try:
            answer = call(json_format.ParseDict(body, request()), SOON, list(headers.items()))
            answer = next(answer) if method.server_streaming else answer
        except grpc.RpcError as error:
            return None, f"{error.code()}: {error.details()}"
        return answer, getattr(answer, "cancel_reason", "")

    def by_json(self, chain, headers, route, body):
        """The first answer, and the error."""
        # Without this header, etcd takes a caller without a token for the user of the member's own certificate.
        headers = {"Accept": "*/*", **headers}
        connection = self.gateway(chain)
        connection.request("POST", f"/v3/{route}", json.dumps(body).encode(), headers)
        response = connection.getresponse()

        # The answer to a watch has no end.
        if route == "watch":
            text = response.readline().decode()
            connection.close()
        else:
            text = response.read().decode()

        if response.status != 200:
            return None, f"{response.status}: {text}"
        answer = json.loads(text.splitlines()[0])
        return answer, str(answer.get("error") or answer.get("result", {}).get("cancel_reason", ""))

    def call(self, route, headers=None, **body):
        answer, error = self.by_json("no CN", headers or {}, route, body)
        assert not error, f"{route}: {error}"
        return answer

    def login(self, user):
        if user not in PASSWORDS:
            return {"authorization": "wrong.1"} if user == "wrong token" else {}
        return {"authorization": self.call("auth/authenticate", name=user, password=PASSWORDS[user])["token"]}

    def allows(self, way, chain, headers, call):
        method, route, body = CALLS[call]
        body = json.loads(json.dumps(body).replace("PEER", self.member.peer))
        ask, target = (self.by_grpc, method) if way == "gRPC" else (self.by_json, route)
        allowed = is_allowed(ask(chain, headers, target, body)[1])

        if allowed and call.startswith("member"):
            self.settle()
        return allowed

    def settle(self):
        """etcd may drop a change of members that directly follows another. This call puts an entry between them."""
        assert not self.by_grpc("member", {}, "Alarm", {})[1]

    def hold_lease(self, headers):
        self.call("lease/grant", headers, ID=HELD, TTL=600)
        self.call("kv/put", headers, **OTHER, lease=HELD)


def connections(server, for_clients, for_peers):
    member = server.member
    for flags, port in ((for_clients, member.port), (for_peers, member.peer_port)):
        # Two programs that refuse everybody would agree too.
        assert server.lets_in("member", port)

        chains = [chain for group in GROUPS[flags] for chain in server.files.groups[group]]
        for chain in ("none", "unknown root", *chains):
            yield (flags, chain, "connect"), server.lets_in(chain, port)

        for chain in ("member", "IP 127.0.0.2", "DNS localhost") if flags == "peer-trusted-ca-file" else ("member",):
            yield (flags, chain, "connect from 127.0.0.2"), server.lets_in(chain, port, "127.0.0.2")

    if "allowed" in for_peers:
        for chain in ("member", "IP 127.0.0.1", "IP 127.0.0.2 and CN root"):
            yield (for_peers, chain, "be called"), server.talks_to(chain)


def logins(server, flags):
    """Who a certificate makes its caller: these calls tell root, alice and nobody apart."""
    chains = server.files.groups["common names"] if flags == "client-cert-auth" else ["CN root"]
    tokens = {user: server.login(user) for user in ("root", "alice", "wrong token")}

    for way, call in itertools.product(WAYS, ("get own", "get other")):
        for chain in chains:
            yield (f"{flags} {way}", chain, call), server.allows(way, chain, {}, call)

        yield (f"{flags} {way}", "root", call), server.allows(way, "no CN", tokens["root"], call)
        for user in ("alice", "wrong token"):
            yield (f"{flags} {way}", f"CN root as {user}", call), server.allows(way, "CN root", tokens[user], call)


def calls(server):
    """Every call, by each kind of caller. Users are enabled at first, and disabled at the end."""
    root = server.login("root")
    server.call("auth/role/grant", root, name="team", perm={"permType": "WRITE", **DROP})
    server.hold_lease(root)

    # etcd's gateway takes no certificate with a common name, as `logins` shows.
    callers = [(way, user, "no CN") for user in ("nobody", "alice") for way in WAYS]
    callers += [("gRPC", "unknown user", "CN ROOT"), ("gRPC", "root", "no CN")]
    for way, user, chain in callers:
        headers = server.login(user)
        for call in CALLS:
            allowed = server.allows(way, chain, headers, call)
            yield (way, user, call), allowed

            # The next call must find things as they were.
            if allowed and call == "lease revoke":
                server.hold_lease(server.login("root"))
            elif allowed and call == "delete other":
                server.call("kv/put", headers, **OTHER, lease=HELD)
            elif allowed and call == "passwd alice":
                headers = server.login(user)
            elif allowed and call == "auth disable":
                server.call("auth/enable")

    server.call("auth/disable", server.login("root"))
    for call in CALLS:
        yield ("gRPC", "auth off", call), server.allows("gRPC", "no CN", {}, call)


def try_all(program, files, methods):
    for start in STARTS:
        for_clients, for_peers = start
        with Server(program, files, methods, " ".join(start.values())) as server:
            yield from connections(server, for_clients, for_peers)

            if for_clients in ("trusted-ca-file", "client-cert-auth"):
                add_users(server)
                yield from logins(server, for_clients)
            if for_clients == "client-cert-auth":
                yield from calls(server)


@pytest.fixture(scope="module")
def allowed_by(tmp_path_factory):
    """The cases that a program allows. Each program is asked once."""
    folder = tmp_path_factory.mktemp("rights")
    files, methods = Files(folder), compile_methods(folder)
    return functools.cache(lambda program: {case for case, allowed in try_all(program, files, methods) if allowed})


def assert_listed(found, table, release):
    listed = {case for rows in table.values() for of, case in rows if of == release}
    wrong = [f"not listed: {case}" for case in sorted(found - listed)]
    wrong += [f"listed, but gone: {case}" for case in sorted(listed - found)]
    assert not wrong, "\n".join(wrong)


@each_release
def test_what_etcd_refuses_is_refused(allowed_by, release):
    assert_listed(allowed_by(PROGRAM) - allowed_by(ETCDS[release]), UNKNOWN, release)


@each_release
def test_what_etcd_allows_is_allowed(allowed_by, release):
    assert_listed(allowed_by(ETCDS[release]) - allowed_by(PROGRAM), STRICTER, release)


def test_lax_settings_that_etcd_takes_are_taken(tmp_path, monkeypatch):
    files = Files(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(files.root))

    for program in (ETCDS["3.5"], PROGRAM):
        server = Server(program, files, None, "--peer-trusted-ca-file=")
        member = server.member
        server.flags += (f"--listen-client-urls={member.url},http://{member.client}",)

        with server:
            assert server.lets_in("none", member.port) and server.lets_in("none", member.peer_port)
            with contextlib.closing(http.client.HTTPConnection(member.client, timeout=SOON)) as plain:
                plain.request("GET", "/version")
                assert plain.getresponse().status == 200

            server.call("auth/user/add", name="eve", password="")
            add_users(server)
            assert server.call("auth/authenticate", name="eve", password="")["token"]

            server.call("auth/user/changepw", server.login("root"), name="alice", password="")
            assert "authentication failed" in server.by_json("none", {}, "auth/authenticate", {"name": "alice"})[1]

            if server.is_quorate:
                own = ("env", "QUORATE_PASSWORD=new", PROGRAM, "--user", "alice")
                server.call("auth/user/changepw", server.login("root"), name="alice", password="new")
                done = run(*own, "--endpoints", member.client, "user", "passwd", "alice", stdin="newer", check=False)
                assert "permission denied" in done.stderr
