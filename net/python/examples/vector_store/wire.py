"""How the processes of the store call each other, and how users call a proxy: JSON over HTTP."""

import contextlib
import http.client
import http.server
import json
import threading
from collections.abc import Callable, Mapping
from typing import Any

import limits
from process import log
from quorate import Error, Message

# Each takes the fields of a request as its arguments.
Handlers = Mapping[str, Callable[..., object]]


class NotNow(Exception):
    """The process cannot answer this, or cannot be reached. Later, or by newer routes, there will be an answer."""


class Server:
    """It has its address at once. Callers wait until it is started."""

    def __init__(self, listen: str, handlers: Handlers) -> None:
        host, _, port = listen.rpartition(":")
        self.server = http.server.ThreadingHTTPServer((host, int(port)), handler(handlers))
        self.address = f"{host}:{self.server.server_port}"

    def start(self) -> None:
        """Answers requests in the background, until the process ends."""
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        log.info("listens at %s", self.address)


def handler(handlers: Handlers) -> type[http.server.BaseHTTPRequestHandler]:
    class Handler(http.server.BaseHTTPRequestHandler):
        timeout = limits.ANSWER_SECONDS

        def do_POST(self) -> None:
            try:
                status, reply = 200, self.answer()
            except (NotNow, Error) as error:
                status, reply = 503, {"error": str(error)}
            except (ValueError, TypeError, OverflowError) as error:
                status, reply = 400, {"error": str(error)}

            try:
                self.send(status, json.dumps(reply).encode() + b"\n")
            except ConnectionError as error:
                log.info("the caller of %s has not waited for its answer: %s", self.path, error)

        def send(self, status: int, body: bytes) -> None:
            self.send_response_only(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def answer(self) -> object:
            size = int(self.headers.get("Content-Length", 0))
            if not 0 < size <= limits.REQUEST_BYTES:
                raise ValueError(f"the body has {size} bytes: it must have 1 to {limits.REQUEST_BYTES}")

            request = json.loads(self.rfile.read(size))
            if self.path not in handlers:
                raise ValueError(f"the path is {self.path}: it must be one of {', '.join(handlers)}")
            return handlers[self.path](**request)

    return Handler


def ask(address: str, path: str, request: Message) -> Any:
    try:
        with contextlib.closing(http.client.HTTPConnection(address, timeout=limits.ANSWER_SECONDS)) as connection:
            connection.request("POST", path, json.dumps(request).encode())
            response = connection.getresponse()
            reply = json.loads(response.read())
    except (OSError, http.client.HTTPException) as error:
        raise NotNow(f"{address}: {error!r}") from error

    if response.status != 200:
        raise NotNow(f"{address}: {reply['error']}")
    return reply
