"""A writer: reads the row logs of its channels, answers for their newest rows, and stores segments."""

import dataclasses
import threading

import limits
import numpy as np
import storage
from process import Process, log, repeat
from quorate import Code, Message, Participant, Refused, Role
from quorate.messages import ChannelAssignment, ChannelProgress, Ownership
from rows import Hit, Rows, nearest, row_type
from wire import NotNow

Key = tuple[int, int, int]


def key(ownership: Ownership) -> Key:
    return ownership["collection"], ownership["channel"], ownership["epoch"]


@dataclasses.dataclass
class Channel:
    ownership: Ownership
    row_log: storage.RowLog
    position: int
    # It has all rows below this timestamp.
    tick: int = 0
    # Routes below this version expect rows here that it has forgotten, or that lie before its checkpoint.
    version: int = 0
    segments: dict[int, Rows] = dataclasses.field(default_factory=dict)

    def progress(self) -> ChannelProgress:
        # Segments are stored between two heartbeats, so none is under way at one.
        return {"ownership": self.ownership, "tick": self.tick, "segments": len(self.segments), "storing": 0}

    def read(self, proxies_tick: int) -> None:
        """The tick must be known before the row log is read: only then are all rows below it in the log."""
        rows, self.position = self.row_log.read(self.position)

        late = rows["timestamp"] < self.tick
        if late.any():
            log.warning("discards %d rows that came after their tick: no proxy has acknowledged them", late.sum())
        rows = rows[~late]

        for segment in np.unique(rows["segment"]).tolist():
            earlier = self.segments.get(segment, rows[:0])
            self.segments[segment] = np.concatenate([earlier, rows[rows["segment"] == segment]])
        self.tick = max(self.tick, proxies_tick)


class Writer:
    def __init__(self, process: Process) -> None:
        self.process = process
        # Searches read the channels under this lock, and the one thread that runs the writer changes them under it.
        self.changed = threading.Condition()
        self.channels: dict[Key, Channel] = {}

    def run(self, address: str) -> None:
        with self.changed:
            self.channels.clear()

        process = self.process
        with Participant(process.client, Role.WRITER, process.name, address=address, lease=process.lease) as me:
            repeat(lambda: self.step(me), me.until_due)

    def step(self, me: Participant) -> None:
        reply = me.heartbeat(channels=[channel.progress() for channel in self.channels.values()])
        taken = [self.open(assignment) for assignment in reply["take"]]

        with self.changed:
            for ownership in reply["give_up"]:
                del self.channels[key(ownership)]
            self.channels.update((key(channel.ownership), channel) for channel in taken)

            for channel in self.channels.values():
                channel.read(reply["proxies_tick"])
            self.changed.notify_all()

        for ownership in reply["report"]:
            try:
                self.flush(me, self.channels[key(ownership)])
            except Refused as refusal:
                if refusal.code is not Code.STALE:
                    raise
                log.info("the next heartbeat gives a channel up: %s", refusal)

    def open(self, assignment: ChannelAssignment) -> Channel:
        ownership, position = assignment["ownership"], int(assignment["checkpoint"] or 0)
        log.info("takes %s, and reads from batch %d", ownership, position)

        collection = self.process.client.call("v1/collections/get", id=ownership["collection"])
        row_log = storage.RowLog(self.process.directory, collection["id"], ownership["channel"], row_type(collection))
        return Channel(ownership, row_log, position, version=assignment["version"])

    def flush(self, me: Participant, channel: Channel) -> None:
        stored = []
        for segment in self.report(me, channel, [])[: limits.FILES_PER_HEARTBEAT]:
            # With the epoch in the name, a former owner that wakes up cannot overwrite the file.
            location = f"{segment}-{channel.ownership['epoch']}.npy"
            storage.store(self.process.directory / location, channel.segments[segment])
            stored.append({"segment": segment, "location": location})

        if stored:
            self.report(me, channel, stored)

    def report(self, me: Participant, channel: Channel, stored: list[Message]) -> list[int]:
        """Returns the segments that are to be stored."""
        counts = [{"segment": it, "rows": len(channel.segments[it])} for it in sorted(channel.segments)]
        reply = self.process.client.call(
            "v2/channels/report",
            participant=me.id,
            ownership=channel.ownership,
            tick=channel.tick,
            position=str(channel.position).encode(),
            segments=counts[: limits.PAGE],
            stored=stored,
        )

        with self.changed:
            for segment in reply["forget"]:
                del channel.segments[segment]
                channel.version = reply["version"]
        return list(reply["store"])

    def search(
        self,
        vector: list[float],
        count: int,
        timestamp: int,
        ownership: Ownership,
        version: int,
        segments: list[int],
        newest: int,
    ) -> list[Hit]:
        def is_decided() -> bool:
            channel = self.channels.get(key(ownership))
            return channel is None or channel.tick >= timestamp

        with self.changed:
            if not self.changed.wait_for(is_decided, limits.TICK_SECONDS):
                raise NotNow(f"the tick of {ownership} is still below {timestamp}")

            # After the wait: the channel may have moved meanwhile, or handed a segment over.
            channel = self.channels.get(key(ownership))
            if channel is None:
                raise NotNow(f"this writer does not read {ownership}")
            if version < channel.version:
                raise NotNow(f"the routes have version {version}: rows have left at {channel.version}")

            # Query nodes answer for the others.
            served = [rows for it, rows in channel.segments.items() if it > newest or it in segments]

        return nearest(served, vector, count)
