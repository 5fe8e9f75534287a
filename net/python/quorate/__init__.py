"""A client of Quorate, over the JSON that every master serves. docs/reference/python.md is its manual."""

import pkgutil

from .client import Client, Patience
from .errors import Code, Error, LeaseLost, NotServed, Refused, Rejected, Unavailable
from .messages import Message
from .participant import Participant, Role
from .proxy import Proxy
from .query_node import QueryNode
from .reader import Reader
from .routes import Routes
from .writer import Batch, Writer

# protoc writes the gRPC stubs to `quorate/v1` and `quorate/v2`, in a folder of the user's choice. Without this line, an
# installed client would hide them.
__path__ = pkgutil.extend_path(__path__, __name__)

__all__ = [
    "Batch",
    "Client",
    "Code",
    "Error",
    "LeaseLost",
    "Message",
    "NotServed",
    "Participant",
    "Patience",
    "Proxy",
    "QueryNode",
    "Reader",
    "Refused",
    "Rejected",
    "Role",
    "Routes",
    "Unavailable",
    "Writer",
]
