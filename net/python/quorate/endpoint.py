"""One try of a request at one master, on a connection that is kept alive."""

import base64
import contextlib
import http.client
import json
import ssl
import threading
from collections.abc import Iterator

from . import limits
from .errors import Code, Refused, Rejected
from .forks import PerProcess, current_process
from .messages import Message

# The gRPC codes of errors that have no `reason`: the request has not got as far as the cluster.
GRPC_CODES = {
    3: Code.INVALID,
    4: Code.UNAVAILABLE,
    5: Code.INVALID,
    7: Code.DENIED,
    8: Code.EXHAUSTED,
    11: Code.EXHAUSTED,
    14: Code.UNAVAILABLE,
    16: Code.UNAUTHENTICATED,
}


class Failed(Exception):
    """This master has no answer; another may have one."""

    def __init__(self, why: object, *, sent: bool) -> None:
        super().__init__(str(why))
        self.sent = sent


class _Pool:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.idle: list[http.client.HTTPConnection] = []

    def close_idle(self) -> None:
        """This sends nothing, even with TLS, so a connection stays usable for a parent that also has it."""
        while self.idle:
            self.idle.pop().close()


class Endpoint:
    def __init__(self, address: str, tls: ssl.SSLContext | None, login: tuple[str, str] | None) -> None:
        host, _, port = address.rpartition(":")
        if not host or "/" in host or not port.isdecimal():
            raise ValueError(f"endpoint is {address!r}: it must be host:port")

        self.address = address
        self._tls = tls
        self._headers = {"Content-Type": "application/json"}
        if login:
            self._headers["Authorization"] = f"Basic {_base64(':'.join(login).encode())}"

        self._pool = PerProcess(_Pool, _Pool.close_idle)

    def ask(self, route: str, request: Message | None, seconds: float) -> Message:
        """Without a request, it gets a page."""
        with self._response(route, request, seconds) as response:
            reply: Message = json.loads(response.read(limits.REPLY_BYTES))
            return reply

    def stream(self, route: str, request: Message, seconds: float) -> Iterator[Message]:
        """Yields the lines of a stream that is not meant to end, each within so many seconds."""
        with self._response(route, request, seconds) as response:
            while text := response.readline(limits.REPLY_BYTES):
                line = json.loads(text)
                if "error" in line:
                    raise _error(line["error"])
                yield line

            raise Failed("the stream has ended", sent=True)

    def close(self) -> None:
        pool = self._pool.get()
        with pool.lock:
            pool.close_idle()

    @contextlib.contextmanager
    def _response(self, route: str, request: Message | None, seconds: float) -> Iterator[http.client.HTTPResponse]:
        body = None if request is None else json.dumps(request, default=_base64).encode()
        process = current_process()
        connection = self._connection(seconds)
        response = None
        is_reusable = True

        try:
            connection.sock.settimeout(seconds)
            try:
                connection.request("POST" if body else "GET", f"/{route}", body, self._headers)
            except (ConnectionError, ssl.SSLEOFError):
                # A master rejects some requests, such as very large ones, and closes before it has read all of them.
                is_reusable = False
            response = connection.getresponse()
            if response.status != http.HTTPStatus.OK:
                raise _error_of(response)
            yield response
        except (OSError, http.client.HTTPException, ValueError) as error:
            # The idle connections lead to the same process, and each would cost a try.
            response = None
            self.close()
            raise Failed(repr(error), sent=True) from error
        finally:
            self._put_back(connection, response if is_reusable and process == current_process() else None)

    def _connection(self, seconds: float) -> http.client.HTTPConnection:
        pool = self._pool.get()
        with pool.lock:
            if pool.idle:
                return pool.idle.pop()

        timeout = min(seconds, limits.CONNECT_SECONDS)
        connection = (
            http.client.HTTPSConnection(self.address, timeout=timeout, context=self._tls)
            if self._tls
            else http.client.HTTPConnection(self.address, timeout=timeout)
        )
        try:
            connection.connect()
        except OSError as error:
            connection.close()
            raise Failed(error, sent=False) from error
        return connection

    def _put_back(self, connection: http.client.HTTPConnection, response: http.client.HTTPResponse | None) -> None:
        # What is left of an answer would be taken for the next one.
        is_read = response is not None and response.isclosed() and not response.will_close

        pool = self._pool.get()
        with pool.lock:
            if is_read and len(pool.idle) < limits.IDLE_CONNECTIONS:
                pool.idle.append(connection)
            else:
                connection.close()


def _base64(value: bytes) -> str:
    return base64.b64encode(value).decode()


def _error_of(response: http.client.HTTPResponse) -> Exception:
    body = response.read(limits.REPLY_BYTES)
    if response.getheader("Content-Type") == "application/json":
        return _error(json.loads(body))

    # Not a master's answer: that of a load balancer, for example.
    return Failed(f"status {response.status} {response.reason}", sent=True)


def _error(error: Message) -> Exception:
    if "rejection" in error:
        return Rejected(error["rejection"])

    reason = error.get("reason", "").removeprefix("REFUSAL_CODE_")
    code = Code.__members__.get(reason) or GRPC_CODES.get(error.get("code", 0))
    message = error.get("message", str(error))

    # An error that nobody has foreseen does not show that the request had no effect.
    if code is None or code is Code.UNAVAILABLE:
        return Failed(message, sent=True)
    return Refused(code, message)
