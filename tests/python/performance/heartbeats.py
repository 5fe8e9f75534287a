"""Executors that exist only as requests: they register, get tasks, and send heartbeats."""

import itertools
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
from google.protobuf import descriptor_pool, json_format, message_factory
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase
from members import wait_until

EXECUTORS = 500
# Each has a connection of its own, as real executors do.
BEATING = 50
BEATS = 40


class Fleet:
    def __init__(self, endpoints: list[str], executors_address: str) -> None:
        """The leader calls all executors at `executors_address`."""
        own_connection = [("grpc.use_local_subchannel_pool", 1)]
        self.channels = [grpc.insecure_channel(endpoints[at % len(endpoints)], own_connection) for at in range(BEATING)]
        self.pool: Any = descriptor_pool.DescriptorPool(ProtoReflectionDescriptorDatabase(self.channels[0]))
        self.session = self.call("Sessions.Open", ttl_ms=600_000).session
        self.sequence = itertools.count(1)

        for number in range(1, EXECUTORS + 1):
            labels = {"quorate/options": 1, "quorate/has/cpu": 8000, "quorate/has/memory": 32 << 30, "zone": number % 4}
            pairs = [{"name": name, "value": str(value)} for name, value in labels.items()]
            self.change(
                "Fleet.Register", name=f"host-{number}", address=executors_address, slots=8, incarnation=1, labels=pairs
            )

    def method(self, name: str) -> tuple[str, Any, Any]:
        """The path of a method, and the functions that encode its request and decode its reply."""
        service, method_name = name.split(".")
        method = self.pool.FindServiceByName(f"quorate.v1.{service}").FindMethodByName(method_name)
        request = message_factory.GetMessageClass(method.input_type)
        reply = message_factory.GetMessageClass(method.output_type)

        def encode(fields: dict[str, Any]) -> Any:
            return json_format.ParseDict(fields, request()).SerializeToString()

        return f"/quorate.v1.{service}/{method_name}", encode, reply.FromString

    def call(self, method: str, /, **fields: object) -> Any:
        return self.channels[0].unary_unary(*self.method(method))(fields)

    def change(self, method: str, /, **fields: object) -> None:
        sequence = next(self.sequence)
        self.call(method, request_id={"session": self.session, "sequence": sequence, "lowest_open": sequence}, **fields)

    def place(self) -> int:
        """Has a task for each executor created and placed, and returns their number."""
        resources = [{"name": "cpu", "amount": 1000}, {"name": "memory", "amount": 2 << 30}]
        options = {"placement": {"resources": resources, "spread": "zone"}}
        job = {"type": "JOB_TYPE_BATCH", "argv": ["true"], "tasks": EXECUTORS, "options": options}
        self.change("JobControl.Apply", id="job", specification=job)

        def is_placed() -> bool:
            return bool(self.call("Jobs.Get", id="job").counts.assigned == EXECUTORS)

        wait_until("the placement of all tasks", is_placed, pause=0.5)
        return EXECUTORS

    def beat(self) -> int:
        """Sends heartbeats without news, and returns their number."""
        method = self.method("Fleet.Heartbeat")

        def answered(executor: int) -> int:
            beats = ({"executor": executor, "incarnation": 1, "sequence": at + 1} for at in range(BEATS))
            return len(list(self.channels[executor - 1].stream_stream(*method)(beats)))

        with ThreadPoolExecutor(BEATING) as threads:
            return sum(threads.map(answered, range(1, BEATING + 1)))
