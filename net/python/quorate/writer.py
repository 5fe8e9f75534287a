"""A participant that reads row logs and flushes segments, as docs/guides/query-nodes.md describes."""

import dataclasses
import functools
import operator
import threading
from collections.abc import Callable, Iterable
from typing import Generic, TypeVar

from . import limits
from .client import Client, log
from .errors import Code, Error, NotServed, Refused
from .member import Assignee, is_temporary
from .messages import ChannelProgress, HeartbeatReply, Message, Ownership
from .participant import Participant, Role
from .workers import Workers, check_callbacks

T = TypeVar("T")


@dataclasses.dataclass(frozen=True, kw_only=True)
class Batch(Generic[T]):
    """Rows that a proxy has appended for one segment, with one timestamp."""

    segment: int
    timestamp: int
    # How many rows `data` has.
    rows: int
    data: T


@dataclasses.dataclass
class _Segment(Generic[T]):
    rows: int = 0
    data: list[T] = dataclasses.field(default_factory=list)
    # Set from the masters' instruction to store it until they have accepted its location.
    is_storing: bool = False
    location: str | None = None


@dataclasses.dataclass
class _Channel(Generic[T]):
    ownership: Ownership
    participant: int
    position: bytes
    # Routes below this version expect rows here that it has forgotten, or that lie before its checkpoint.
    version: int
    # It has all rows below this timestamp.
    tick: int = 0
    segments: dict[int, _Segment[T]] = dataclasses.field(default_factory=dict)
    is_asked_to_report: bool = False
    # The collection's highest tick in any heartbeat's reply: the row log has all rows below it.
    written_below: int = 0
    # The segments that it has forgotten since `oldest_version`, each with the version at which it did.
    forgotten: dict[int, int] = dataclasses.field(default_factory=dict)
    oldest_version: int = dataclasses.field(init=False)

    def __post_init__(self) -> None:
        self.oldest_version = self.version

    def forget(self, number: int, version: int) -> None:
        del self.segments[number]
        self.version = self.forgotten[number] = version

        if len(self.forgotten) > limits.FORGOTTEN_SEGMENTS:
            self.oldest_version = max(self.oldest_version, self.forgotten.pop(next(iter(self.forgotten))))

    def still_has(self, version: int, is_asked: Callable[[int], bool]) -> bool:
        """Whether it has all that older routes ask of it. They may already lead to query nodes for the rest."""
        lacks = any(since > version and is_asked(number) for number, since in self.forgotten.items())
        return version >= self.oldest_version and not lacks

    def progress(self) -> ChannelProgress:
        storing = sum(segment.is_storing for segment in self.segments.values())
        return {"ownership": self.ownership, "tick": self.tick, "segments": len(self.segments), "storing": storing}

    def has_news(self) -> bool:
        return self.is_asked_to_report or any(it.is_storing and it.location for it in self.segments.values())

    def add(self, batches: list[Batch[T]]) -> None:
        for batch in batches:
            if batch.timestamp < self.tick:
                log.warning("discards %d rows that came after their tick: no proxy has acknowledged them", batch.rows)
            elif batch.rows:
                segment = self.segments.setdefault(batch.segment, _Segment())
                segment.rows += batch.rows
                segment.data.append(batch.data)

    def report(self) -> Message:
        listed = [(number, self.segments[number]) for number in sorted(self.segments)[: limits.REPORT_ITEMS]]
        stored = [(number, it.location) for number, it in listed if it.is_storing and it.location]
        return {
            "participant": self.participant,
            "ownership": self.ownership,
            "tick": self.tick,
            "position": self.position,
            "segments": [{"segment": number, "rows": it.rows} for number, it in listed],
            "stored": [{"segment": number, "location": location} for number, location in stored],
        }


def _name(ownership: Ownership) -> str:
    return f"channel {ownership['channel']} of collection {ownership['collection']} (epoch {ownership['epoch']})"


class Writer(Assignee, Generic[T]):
    """It joins when it is made, and keeps the newest rows of the channels that it owns. Threads may share it."""

    def __init__(
        self,
        client: Client,
        name: str,
        *,
        read: Callable[[Ownership, bytes], tuple[Iterable[Batch[T]], bytes]],
        store: Callable[[Ownership, int, list[T]], str],
        address: str = "",
        lease: float = limits.LEASE_SECONDS,
        threads: int = limits.THREADS,
    ) -> None:
        """Up to `threads` calls of each callback run at a time.

        `read` returns all batches of a row log from a position to the end, and the position after them.
        `store` writes a segment durably, and returns its location, which must include its id and the epoch.
        """
        check_callbacks(read=read, store=store)
        self._client = client
        self._read, self._store = read, store
        # Separate threads, so that slow storage holds up no tick.
        self._readers, self._storers = Workers(threads), Workers(threads)

        self._changed = threading.Condition()
        self._channels: dict[str, _Channel[T]] = {}

        def join(_: int) -> Participant:
            return Participant(client, Role.WRITER, name, address=address, lease=lease)

        super().__init__(name, join, [self._readers, self._storers])

    def rows(
        self,
        ownership: Ownership,
        *,
        timestamp: int | None,
        version: int,
        segments: Iterable[int],
        newest: int,
        timeout: float = limits.TICK_SECONDS,
    ) -> list[T]:
        """The data of the batches that this writer serves according to a reader's routes, or else `NotServed`.

        It includes all rows below `timestamp`, and may include later ones. `None` asks for a stale read, which
        takes the rows that the writer has now.
        """
        self._check_process()
        name = _name(ownership)
        listed = {_whole_number("a segment", it) for it in segments}
        # A channel has no tick until its row log was read to the end once, and may lack rows of any age until then.
        needed = 1 if timestamp is None else timestamp

        def is_decided() -> bool:
            return name not in self._channels or self._channels[name].tick >= needed

        def is_asked(segment: int) -> bool:
            return segment > newest or segment in listed

        with self._changed:
            if not self._changed.wait_for(is_decided, timeout):
                raise NotServed(f"the tick of {name} is still below {needed}")

            # After the wait: the channel may have moved meanwhile, or handed a segment over.
            channel = self._channels.get(name)
            if channel is None:
                raise NotServed(f"writer {self.id} does not own {name}")
            # A stale read may be unable to get newer routes.
            if version < channel.version and not (timestamp is None and channel.still_has(version, is_asked)):
                raise NotServed(f"the routes have version {version}: rows have left {name} at {channel.version}")

            # Query nodes answer for the others.
            served = (it for number, it in channel.segments.items() if is_asked(number))
            return [data for segment in served for data in segment.data]

    def _progress(self) -> list[ChannelProgress]:
        with self._changed:
            return [channel.progress() for channel in self._channels.values()]

    def _follow(self, reply: HeartbeatReply) -> None:
        with self._changed:
            for ownership in reply["give_up"]:
                self._channels.pop(_name(ownership), None)
            for it in reply["take"]:
                log.info("takes %s", _name(it["ownership"]))
                channel: _Channel[T] = _Channel(it["ownership"], self.id, it["checkpoint"], it["version"])
                self._channels[_name(it["ownership"])] = channel

            ticks = {it["collection"]: it["tick"] for it in reply["ticks"]}
            asked = set(map(_name, reply["report"]))
            for name, channel in self._channels.items():
                channel.written_below = ticks.get(channel.ownership["collection"], reply["proxies_tick"])
                channel.is_asked_to_report = name in asked
                self._readers.submit(f"read and report {name}", functools.partial(self._advance, name))
            self._changed.notify_all()

    def _advance(self, name: str) -> None:
        """Only one call runs for a channel at a time, so its reads and reports are in order."""
        with self._changed:
            channel = self._channels.get(name)
            if channel is None:
                return
            # The tick must be known before the row log is read: only then are all rows below it in the log.
            tick = channel.written_below

        found, position = self._read(channel.ownership, channel.position)
        batches = _checked(found, position)

        with self._changed:
            channel.add(batches)
            channel.position, channel.tick = position, max(channel.tick, tick)
            self._changed.notify_all()
            report = channel.report() if channel.has_news() else None

        if report:
            self._report(channel, report)
        with self._changed:
            for number, segment in channel.segments.items():
                if segment.is_storing and not segment.location:
                    job = functools.partial(self._flush, channel, number)
                    self._storers.submit(f"store segment {number} of {name}", job)

    def _report(self, channel: _Channel[T], report: Message) -> None:
        try:
            reply = self._client.call("v2/channels/report", **report)
        except Error as error:
            # The next heartbeat takes the channel away, or the masters ask again.
            has_moved = isinstance(error, Refused) and error.code in (Code.STALE, Code.NOT_FOUND)
            if not has_moved and not is_temporary(error):
                raise
            log.info("could not report %s: %s", _name(channel.ownership), error)
            return

        to_store = set(reply["store"])
        with self._changed:
            for it in report["segments"]:
                channel.segments[it["segment"]].is_storing = it["segment"] in to_store
            for number in reply["forget"]:
                channel.forget(number, reply["version"])

    def _flush(self, channel: _Channel[T], number: int) -> None:
        with self._changed:
            segment = channel.segments.get(number)
            if segment is None or self._channels.get(_name(channel.ownership)) is not channel:
                return
            data = list(segment.data)

        location = self._store(channel.ownership, number, data)
        if not isinstance(location, str) or not 1 <= len(location.encode()) <= limits.LOCATION_BYTES:
            raise ValueError(f"`store` has returned {location!r}: it must be 1 to {limits.LOCATION_BYTES} bytes of str")

        with self._changed:
            segment.location = location

    def _discard_all(self) -> None:
        with self._changed:
            self._channels.clear()
            self._changed.notify_all()


def _checked(found: Iterable[Batch[T]], position: bytes) -> list[Batch[T]]:
    """An error while the batches are added would leave some of them behind, and the next read would repeat those."""
    if not isinstance(position, bytes) or len(position) > limits.POSITION_BYTES:
        valid = f"`bytes`, at most {limits.POSITION_BYTES}"
        raise ValueError(f"`read` has returned the position {position!r}: it must be {valid}")

    return [
        Batch(
            segment=_whole_number("a batch's segment", batch.segment),
            timestamp=_whole_number("a batch's timestamp", batch.timestamp),
            rows=_whole_number("a batch's number of rows", batch.rows),
            data=batch.data,
        )
        for batch in found
    ]


def _whole_number(what: str, value: int) -> int:
    """Converts NumPy's integers, whose sums wrap around."""
    if not hasattr(value, "__index__") or operator.index(value) < 0:
        raise ValueError(f"{what} is {value!r}: it must be a whole number")
    return operator.index(value)
