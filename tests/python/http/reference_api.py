"""Generates docs/reference/api.md from the .proto files, and from the routes that a master lists in its OpenAPI."""

import pathlib
import re
import sys
import tempfile
from collections.abc import Iterator
from typing import Any

from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorSet
from members import run
from pages import anchor, page, paragraph, table
from programs import ROOT

PROTOS = ROOT / "proto/proto"
# The services by area, in the order of the page. Every service is either here or in INTERNAL.
AREAS = {
    "Keys and coordination": "v1.KeyValueStore v1.Sessions v1.Timestamps v1.Configuration v2.Application",
    "Jobs and executors": """v2.Jobs v2.JobActions v1.Jobs v1.JobControl v1.JobOperations v2.Fleet v1.Fleet v2.Volumes
        v1.BrokerService""",
    "Cluster administration": """v1.Cluster v1.Overview v2.Overview v2.Doctor v2.Backups v2.Simulations v1.Users
        v2.Logins v2.Enrollment""",
    "Vector databases": """v1.Collections v2.Collections v1.Segments v2.Segments v1.Participants v2.Participants
        v2.Ticks v1.Feeds v2.Channels v2.QueryNodes v2.Routes v1.Tenants""",
    "Data migration": "v1.Sources v2.Sources v1.Workers",
    "Request batching": "v1.Requests",
}
# Only Quorate's own processes and client library call these services.
INTERNAL = """v1.Peer v1.Discovery v1.Takeover v1.Values v2.Histories v2.StateCopies v2.Evidence
    v1.ExecutorService v1.ExecutorOutput v2.Executor v2.Calls"""
# Its messages only wrap those of the other services, so the page links to the .proto file instead.
WRAPPER = "v1.Requests"
# Only the compatibility page describes feature levels.
LEVEL_NOTE = re.compile(r" \(from feature level \d+ on\)| ?(This and all later fields: f|F)rom feature level \d+ on\.")
# Where the cluster stores a record, which does not concern the API.
FRAME_KEY = re.compile(r" ?frame key: `.*")

INTRODUCTION = """
# gRPC API

This page lists the services, messages and enums of the `quorate.v1` and `quorate.v2` APIs. To generate a client, use
the [`.proto` files](../../proto/proto/quorate). Masters also serve etcd's v3 API, which
[etcd compatibility](etcd-compatibility.md) describes. The page omits the internal services that only masters, executors
and Quorate's client library use.

You can send any request to the client port of any master. Use gRPC, or `POST` the request as JSON to the method's
route. These two commands make the same call to a cluster started with `quorate dev`:

```sh
grpcurl -plaintext -d '{"count": 1}' 127.0.0.1:7701 quorate.v1.Timestamps/Allocate
curl -d '{"count": 1}' http://127.0.0.1:7701/v1/timestamps/allocate
```

* `quorate.v2` extends `quorate.v1` and does not replace it, so most clients use both. The messages of `quorate.v1` are
  frozen, while future releases can add fields to the messages of `quorate.v2`.
* A `request_id` field makes a write [safe to retry](http.md#idempotent-retries).
* A field whose name ends in `_ms` is in milliseconds.
* *Cluster time* is a monotonic clock that the leader advances. It is not Unix time.
* An *attempt* is one execution of a task on an executor. A task gets a new attempt each time it is placed.
* A *participant* is a proxy, writer or query node of a vector database. A *time tick* is a timestamp that shows how far
  a proxy has written rows, or how far a writer has read them.
* A *JobMaster* is the process that coordinates a job of a [custom type](../guides/job-types.md), and starts the job's
  *job workers* as child jobs. It runs on an executor, and is unrelated to the cluster's masters.
* In a [data migration](../guides/data-migration.md), a *source* is a file or database server to copy from. A *subtask*
  is the part of a migration task that copies one source. A *relay* is a local copy of a source's recent changes, which
  a migration worker keeps on its disk.
* At most one field of each `oneof` group can be set.
* [`RefusalCode`](#v1refusalcode) lists the reasons for rejecting a request, with their gRPC status codes. The
  details of the gRPC status contain a [`Refusal`](#v1refusal) with this reason.

[JSON over HTTP](http.md) covers authentication, streams and HTTP status codes. See also [Limits](limits.md), and
[Compatibility](compatibility.md) for clusters that still run an older release.
"""


def short(name: str) -> str:
    return name.removeprefix(".").removeprefix("quorate.")


def cleaned(comment: str) -> str:
    comment = FRAME_KEY.sub("", LEVEL_NOTE.sub("", comment)).strip()
    return re.sub(r"\bdocs/([\w/-]+\.md)", r"[\1](../\1)", comment)


def is_own(name: str) -> bool:
    """False for the few messages of etcd's API that Quorate's messages contain."""
    return name.startswith(("v1.", "v2."))


def link(name: str) -> str:
    return f"[{name}](#{anchor(name)})"


class Api:
    def __init__(self, openapi: Any) -> None:
        with tempfile.TemporaryDirectory() as folder:
            compiled = pathlib.Path(folder, "api.bin")
            options = (f"-I{PROTOS}", f"-o{compiled}", "--include_source_info", "--include_imports")
            run(sys.executable, "-m", "grpc_tools.protoc", *options, *sorted(PROTOS.glob("quorate/*/*.proto")))
            files = FileDescriptorSet.FromString(compiled.read_bytes()).file

        # By name: the descriptor, its file, and its path in the file's source info.
        self.items: dict[str, tuple[Any, str, tuple[int, ...]]] = {}
        self.comments: dict[tuple[str, tuple[int, ...]], str] = {}
        for file in files:
            for place in file.source_code_info.location:
                if text := " ".join((place.leading_comments or place.trailing_comments).split()):
                    self.comments[file.name, tuple(place.path)] = cleaned(text)
            self.add(short(f".{file.package}"), file, ("message_type", "enum_type", "service"), file.name, ())

        self.routes: dict[str, list[str]] = {}
        for path, operations in sorted(openapi["paths"].items(), reverse=True):
            if not path.startswith("/v1/data"):
                self.routes.setdefault(operations["post"]["operationId"], []).append(path)

    def add(self, scope: str, parent: Any, kinds: tuple[str, ...], file: str, path: tuple[int, ...]) -> None:
        for kind in kinds:
            for index, item in enumerate(getattr(parent, kind)):
                name, place = f"{scope}.{item.name}", (*path, parent.DESCRIPTOR.fields_by_name[kind].number, index)
                self.items[name] = item, file, place
                if hasattr(item, "nested_type"):
                    self.add(name, item, ("nested_type", "enum_type"), file, place)

    def comment(self, name: str) -> str:
        _, file, path = self.items[name]
        return self.comments.get((file, path), "")

    def members(self, name: str, kind: str) -> Iterator[tuple[Any, str]]:
        """The methods, fields, oneofs or values of an item, each with its comment."""
        item, file, path = self.items[name]
        for index, member in enumerate(getattr(item, kind, ())):
            yield member, self.comments.get((file, (*path, item.DESCRIPTOR.fields_by_name[kind].number, index)), "")

    def reachable(self, services: list[str]) -> list[str]:
        """The messages and enums that these services use, sorted by their names without the package."""
        methods = [method for name in services for method, _ in self.members(name, "method")]
        waiting = ["v1.Refusal", *(short(name) for it in methods for name in (it.input_type, it.output_type))]
        found = set()
        while waiting:
            if (name := waiting.pop()) not in found and is_own(name):
                found.add(name)
                waiting += [short(field.type_name) for field, _ in self.members(name, "field") if field.type_name]
        return sorted(found, key=lambda name: (name.partition(".")[2].lower(), name))

    def service(self, name: str) -> list[str]:
        version, service = name.split(".")
        source = f"../../proto/proto/{self.items[name][1]}"

        def message(full_name: str, is_stream: bool) -> str:
            shown = f"[{short(full_name)}]({source})" if name == WRAPPER else link(short(full_name))
            return f"stream of {shown}" if is_stream else shown

        rows = []
        for method, comment in self.members(name, "method"):
            routes = self.routes.pop(f"{service}{'V2' if version == 'v2' else ''}_{method.name}", [])
            request = message(method.input_type, method.client_streaming)
            response = message(method.output_type, method.server_streaming)
            shown = ", ".join(f"`{route}`" for route in routes) or "None"
            rows.append([f"`{method.name}`", comment, request, response, shown])

        header = ["Method", "Description", "Request", "Response", "JSON route"]
        return [f"### {name}", paragraph(self.comment(name)), table(header, rows)]

    def message(self, name: str) -> list[str]:
        oneofs = list(self.members(name, "oneof_decl"))
        rows = []
        for field, comment in self.members(name, "field"):
            scalar = FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
            kind = link(short(field.type_name)) if field.type_name else scalar
            if field.type_name and not is_own(other := short(field.type_name)):
                kind = f"[{other}](../../proto/proto/{self.items[other][1]})"
            if field.label == field.LABEL_REPEATED:
                kind = f"repeated {kind}"
            elif field.proto3_optional:
                kind = f"optional {kind}"
            elif field.HasField("oneof_index"):
                kind += f" (oneof `{oneofs[field.oneof_index][0].name}`)"
            rows.append([f"`{field.name}`", kind, comment])

        fields = table(["Field", "Type", "Description"], rows) if rows else "This message has no fields."
        notes = [paragraph(f"Oneof `{oneof.name}`: {comment}") for oneof, comment in oneofs if comment]
        return [f"### {name}", paragraph(self.comment(name)), fields, *notes]

    def enum(self, name: str) -> list[str]:
        rows = [[f"`{value.name}`", str(value.number), comment] for value, comment in self.members(name, "value")]
        return [f"### {name}", paragraph(self.comment(name)), table(["Value", "Number", "Description"], rows)]


def generate(openapi: Any) -> str:
    api = Api(openapi)
    public = " ".join(AREAS.values()).split()
    services = {name for name, (item, *_) in api.items.items() if hasattr(item, "method") and is_own(name)}
    unsorted = services ^ {*public, *INTERNAL.split()}
    assert not unsorted, f"update AREAS or INTERNAL in {__file__} for {sorted(unsorted)}"

    index = [[area, " · ".join(map(link, names.split()))] for area, names in AREAS.items()]
    blocks = [INTRODUCTION, table(["Area", "Services"], index)]
    blocks.append("The [messages](#messages) and [enums](#enums) follow the services, in alphabetical order.")
    for area, names in AREAS.items():
        blocks += [f"## {area}", *(block for name in names.split() for block in api.service(name))]
    assert not api.routes, f"the page lacks these routes: {api.routes}"

    types = api.reachable([name for name in public if name != WRAPPER])
    messages = [name for name in types if hasattr(api.items[name][0], "field")]
    blocks += ["## Messages", *(block for name in messages for block in api.message(name))]
    blocks += ["## Enums", *(block for name in types if name not in messages for block in api.enum(name))]
    return page("the .proto files", blocks)
