"""A client of Quorate, over the JSON that every master serves. docs/reference/python.md is its manual."""

from .client import Client, Patience
from .errors import Code, Error, LeaseLost, Refused, Unavailable
from .messages import Message
from .participant import Participant, Role
from .proxy import Proxy
from .routes import Routes

__all__ = [
    "Client",
    "Code",
    "Error",
    "LeaseLost",
    "Message",
    "Participant",
    "Patience",
    "Proxy",
    "Refused",
    "Role",
    "Routes",
    "Unavailable",
]
