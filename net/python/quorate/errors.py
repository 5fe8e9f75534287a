"""What a call can end in."""

import enum
import json
from typing import Any


class Code(enum.Enum):
    """Why the cluster has refused a request; see `RefusalCode` in refusal.proto."""

    UNSPECIFIED = 0
    INVALID = 1
    NOT_FOUND = 2
    ALREADY_EXISTS = 3
    PRECONDITION = 4
    EXHAUSTED = 5
    UNAVAILABLE = 6
    SESSION_EXPIRED = 7
    STALE = 8
    UNAUTHENTICATED = 9
    DENIED = 10


class Error(Exception):
    """Any of the errors below."""


class Refused(Error):
    """The cluster has said no. A change with a request id was not applied."""

    def __init__(self, code: Code, message: str) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message

    def __str__(self) -> str:
        return f"{self.code.name}: {self.message}"


class Rejected(Refused):
    """The cluster's application has declined a command or a query. `rejection` is the value that it gave."""

    def __init__(self, rejection: Any) -> None:
        super().__init__(Code.PRECONDITION, f"the application rejected the request: {json.dumps(rejection)}")
        self.rejection = rejection
        # Pickle passes these to the constructor.
        self.args = (rejection,)


class Unavailable(Error):
    """No leader has answered in time. A change may have been applied, but at most once."""


class Untrusted(Unavailable):
    """No master has a certificate that the client trusts, so waiting will not help."""


class LeaseLost(Error):
    """The cluster may have gone on without this participant."""


class NotServed(Error):
    """This writer or query node cannot answer a read. The reader should refresh its routes and try again."""
