"""What all processes of the store have in common."""

import dataclasses
import logging
import pathlib

from quorate import Client

log = logging.getLogger("store")


@dataclasses.dataclass(frozen=True)
class Process:
    client: Client
    directory: pathlib.Path
    name: str
    # In seconds.
    lease: float
