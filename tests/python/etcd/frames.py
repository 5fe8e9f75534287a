"""gRPC frame by frame. Each message is a frame of its own, as the libraries of Go and Java send it."""

import contextlib
import socket
import struct
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from members import SOON

DATA, HEADERS, RESET, SETTINGS, PING, GO_AWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM = ACK = 1
END_HEADERS = 4
MAX_STREAMS, INITIAL_WINDOW = 3, 4
FRAME_BYTES = 16384


class Frame(NamedTuple):
    kind: int
    flags: int
    stream: int
    body: bytes = b""

    def __bytes__(self) -> bytes:
        return len(self.body).to_bytes(3) + struct.pack(">BBI", self.kind, self.flags, self.stream) + self.body


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def text(value: str) -> bytes:
    """A string of HPACK, without Huffman's code."""
    length = bytes([len(value)]) if len(value) < 127 else b"\x7f" + varint(len(value) - 127)
    return length + value.encode()


def call(stream: int, method: str, **more: str) -> bytes:
    """The frames that begin a call."""
    fields = {":method": "POST", ":scheme": "http", ":path": method, "content-type": "application/grpc", **more}
    block = b"".join(b"\0" + text(name) + text(value) for name, value in fields.items())

    starts = range(0, len(block), FRAME_BYTES)
    kinds = [HEADERS] + [9] * (len(starts) - 1)
    return b"".join(
        bytes(Frame(kind, END_HEADERS if start == starts[-1] else 0, stream, block[start : start + FRAME_BYTES]))
        for kind, start in zip(kinds, starts, strict=True)
    )


def message(stream: int, body: bytes, flags: int = 0) -> Frame:
    return Frame(DATA, flags, stream, b"\0" + len(body).to_bytes(4) + body)


class Connection(contextlib.ExitStack):
    def __init__(self, port: int) -> None:
        super().__init__()
        self.socket = self.enter_context(socket.create_connection(("127.0.0.1", port), SOON))
        self.file = self.enter_context(self.socket.makefile("rb"))

        window = struct.pack(">I", 1 << 30)
        self.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.send(Frame(SETTINGS, 0, 0, INITIAL_WINDOW.to_bytes(2) + window), Frame(WINDOW_UPDATE, 0, 0, window))
        self.settings = dict(struct.iter_unpack(">HI", next(self.frames()).body))

    def send(self, *parts: bytes | Frame) -> None:
        self.socket.sendall(b"".join(map(bytes, parts)))

    def frames(self) -> Iterator[Frame]:
        """All that arrives. Fails if the server ends the connection."""
        while head := self.file.read(9):
            frame = Frame(*struct.unpack(">BBI", head[3:]), self.file.read(int.from_bytes(head[:3])))
            assert frame.kind != GO_AWAY, f"the server ends the connection: {frame.body[8:]!r}"
            if frame.kind in (SETTINGS, PING) and not frame.flags & ACK:
                self.send(Frame(frame.kind, ACK, 0, frame.body if frame.kind == PING else b""))
            yield frame
        raise AssertionError("the server has closed the connection")

    def answers(self, streams: Iterable[int], count: int) -> None:
        """Reads until these calls together have got so many messages."""
        unread = dict.fromkeys(streams, b"")
        for frame in self.frames():
            if frame.kind == DATA and frame.stream in unread:
                data = unread[frame.stream] + frame.body
                while len(data) >= (end := 5 + int.from_bytes(data[1:5])):
                    data = data[end:]
                    count -= 1
                unread[frame.stream] = data
            if count <= 0:
                return
