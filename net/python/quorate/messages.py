"""The types of the messages that the client itself deals in. The .proto files explain their fields."""

from typing import Any, NotRequired, TypedDict

# Any request or reply. Its numbers are `int`, its bytes `bytes`, and its enums names.
Message = dict[str, Any]


class Ownership(TypedDict):
    collection: int
    channel: int
    epoch: int


class ChannelAssignment(TypedDict):
    ownership: Ownership
    checkpoint: bytes
    version: int


class ChannelProgress(TypedDict):
    ownership: Ownership
    tick: int
    segments: int
    storing: int


class CopyKey(TypedDict):
    segment: int
    epoch: int


class CopyAssignment(TypedDict):
    copy: CopyKey
    collection: int
    partition: int
    rows: int
    location: str
    # The masters' estimate. Masters of version 0.4.0 send none.
    memory_bytes: NotRequired[int]


class CollectionTick(TypedDict):
    collection: int
    tick: int


class HeartbeatReply(TypedDict):
    proxies_tick: int
    now: int
    interval_ms: int
    give_up: list[Ownership]
    take: list[ChannelAssignment]
    report: list[Ownership]
    load: list[CopyAssignment]
    release: list[CopyKey]
    ticks: list[CollectionTick]
    more_loads: bool


class Route(TypedDict):
    segment: int
    partition: int
    nodes: list[int]
    ended: bool


class ChannelStatus(TypedDict):
    ownership: Ownership
    writer: int
    writer_name: str
    writer_address: str
    tick: int
    checkpoint: bytes
    collection_name: str


class ChannelRoute(TypedDict):
    status: ChannelStatus
    segments: list[int]
