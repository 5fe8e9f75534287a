"""What the masters' own description says of their routes, so that the client needs no list of them."""

import base64
import reprlib
from collections.abc import Callable
from typing import Any

from .errors import Code, Refused
from .messages import Message


class Schema:
    def __init__(self, openapi: Message) -> None:
        self._paths: Message = openapi["paths"]
        self._types: Message = openapi["components"]["schemas"]

    def is_change(self, route: str) -> bool:
        """Whether the request has a `request_id`. Those without one may simply be repeated."""
        return "request_id" in self._request(route).get("properties", {})

    def is_stream(self, route: str) -> bool:
        return "application/x-ndjson" in self._operation(route)["responses"]["200"]["content"]

    def encode(self, route: str, request: Message) -> Message:
        """Turns a text into bytes where the route takes those: the masters would read it as base64."""
        encoded: Message = self._converted(self._request(route), request, _encoded)
        return encoded

    def encode_watch(self, route: str, request: Message) -> Message:
        """Leaves texts as they are: a caller may have kept its position in the masters' own form, with base64."""
        encoded: Message = self._converted(self._request(route), request, lambda _, text: text)
        return encoded

    def decode(self, route: str, reply: Message) -> Message:
        """JSON has 64-bit numbers and bytes as strings, and timestamps that are compared as strings go wrong."""
        (content,) = self._operation(route)["responses"]["200"]["content"].values()
        decoded: Message = self._converted(content["schema"], reply, _decoded)
        return decoded

    def _request(self, route: str) -> Message:
        return self._resolved(self._operation(route)["requestBody"]["content"]["application/json"]["schema"])

    def _operation(self, route: str) -> Message:
        operation: Message | None = self._paths.get(f"/{route}", {}).get("post")
        if operation is None:
            raise Refused(Code.INVALID, f"route is {route!r}: give one of /v1/openapi.json, such as 'v1/jobs/list'")
        return operation

    def _resolved(self, kind: Message) -> Message:
        return self._types[kind["$ref"].rpartition("/")[2]] if "$ref" in kind else kind

    def _converted(self, kind: Message, value: Any, convert: Callable[[Message, str], object], field: str = "") -> Any:
        kind = self._resolved(kind)

        match value:
            case dict():
                # A field of a newer master is not described, and stays as it is.
                fields = kind.get("properties", {})
                return {name: self._converted(fields.get(name, {}), it, convert, name) for name, it in value.items()}
            case list() | tuple():
                return [self._converted(kind.get("items", {}), it, convert, field) for it in value]
            case str():
                return convert(kind, value)
            case None | int() | float() | bytes() | bytearray():
                return value
            case _ if kind.get("format") == "byte":
                if not _is_buffer(value):
                    raise TypeError(f"{field} is {reprlib.repr(value)}: it must be bytes, a str or an array of numbers")
                return memoryview(value).tobytes()
            # The numbers and arrays of NumPy, pandas, PyTorch and the module `array`.
            case _ if hasattr(value, "tolist") and type(plain := value.tolist()) is not type(value):
                return self._converted(kind, plain, convert, field)
            case _:
                valid = "a number, a bool, a str, bytes, a list or a dict"
                raise TypeError(f"{field} is {reprlib.repr(value)}, a {type(value).__name__}: it must be {valid}")


def _is_buffer(value: Any) -> bool:
    try:
        # The memory of an array of objects holds only their addresses.
        return memoryview(value).format != "O"
    except (TypeError, ValueError):
        return False


def _encoded(kind: Message, text: str) -> object:
    return text.encode() if kind.get("format") == "byte" else text


def _decoded(kind: Message, text: str) -> object:
    if kind.get("format") == "byte":
        return base64.b64decode(text)
    return int(text) if "[0-9]" in kind.get("pattern", "") else text
