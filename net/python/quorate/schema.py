"""What the masters' own description says of their routes, so that the client needs no list of them."""

import base64
from typing import Any

from .errors import Code, Refused
from .messages import Message


class Schema:
    def __init__(self, openapi: Message) -> None:
        self._paths: Message = openapi["paths"]
        self._types: Message = openapi["components"]["schemas"]

    def is_change(self, route: str) -> bool:
        """Whether the request has a `request_id`. Those without one may simply be repeated."""
        request = self._operation(route)["requestBody"]["content"]["application/json"]["schema"]
        return "request_id" in self._resolved(request).get("properties", {})

    def is_stream(self, route: str) -> bool:
        return "application/x-ndjson" in self._operation(route)["responses"]["200"]["content"]

    def decode(self, route: str, reply: Message) -> Message:
        """JSON has 64-bit numbers and bytes as strings, and timestamps that are compared as strings go wrong."""
        (content,) = self._operation(route)["responses"]["200"]["content"].values()
        decoded: Message = self._decoded(content["schema"], reply)
        return decoded

    def _operation(self, route: str) -> Message:
        operation: Message | None = self._paths.get(f"/{route}", {}).get("post")
        if operation is None:
            raise Refused(Code.INVALID, f"route is {route!r}: give one of /v1/openapi.json, such as 'v1/jobs/list'")
        return operation

    def _resolved(self, kind: Message) -> Message:
        return self._types[kind["$ref"].rpartition("/")[2]] if "$ref" in kind else kind

    def _decoded(self, kind: Message, value: Any) -> Any:
        kind = self._resolved(kind)

        match value:
            case dict():
                # A field of a newer master is not described, and stays as it is.
                fields = kind.get("properties", {})
                return {name: self._decoded(fields.get(name, {}), it) for name, it in value.items()}
            case list():
                return [self._decoded(kind.get("items", {}), it) for it in value]
            case str() if kind.get("format") == "byte":
                return base64.b64decode(value)
            case str() if "[0-9]" in kind.get("pattern", ""):
                return int(value)
            case _:
                return value
