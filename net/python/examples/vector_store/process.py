"""What all processes of the store have in common."""

import dataclasses
import logging
import pathlib
import time
from collections.abc import Callable
from typing import NoReturn

from quorate import Client, Code, Refused, Unavailable

log = logging.getLogger("store")


@dataclasses.dataclass(frozen=True)
class Process:
    client: Client
    directory: pathlib.Path
    name: str
    # In seconds.
    lease: float


def repeat(step: Callable[[], None], pause: Callable[[], float]) -> NoReturn:
    """The life of a process. A step that fails need not be made up for: the masters ask until a thing is done."""
    while True:
        try:
            step()
        except Unavailable as error:
            log.warning("%s", error)
        except Refused as refusal:
            if refusal.code is not Code.EXHAUSTED:
                raise
            log.warning("%s", refusal)

        time.sleep(pause())
