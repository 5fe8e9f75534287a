"""Writes and unpacks the archives of tests/released, whose README says what is in them."""

import json
import pathlib

from cluster import Master
from members import run
from programs import ROOT

ARCHIVES = ROOT / "tests/released"
# The archives that the `make_*.py` scripts wrote.
LEVELS = ["level-10", "level-11"]
INITS = ["init-0.5.0"]
TAKEOVERS = ["takeover-0.3.0", "takeover-0.4.0"]
LOADS = ["load-0.3.0", "load-0.4.0"]
OUTPUTS = ["outputs-0.4.0"]

# A data directory knows the addresses of its master and of the databases, so all archives have these.
CLIENT_PORT = 27701
PEER_PORT = 27702
SOURCE_PORT = 27306
TARGET_PORT = 27307


class ArchivedMaster(Master):
    """The only master of an archive."""

    def __init__(self) -> None:
        super().__init__(1)
        self.name = "master-1"

        self.port = CLIENT_PORT
        self.client = f"127.0.0.1:{CLIENT_PORT}"
        self.url = f"http://{self.client}"

        self.peer_port = PEER_PORT
        self.peer = f"http://127.0.0.1:{PEER_PORT}"


def save(file: pathlib.Path, answer: object) -> None:
    file.write_text(json.dumps(answer, indent=1, sort_keys=True) + "\n")


def pack(place: pathlib.Path, names: list[str], file: pathlib.Path) -> None:
    """Logs are mostly zeros that were written in advance. As holes, they take no time to unpack."""
    assert not file.exists(), f"{file} is there already, and the archive of a release is never made again"

    flags = ("--sort=name", "--owner=0", "--group=0", "--sparse", "--hole-detection=raw", "--exclude=lock")
    run("tar", "--create", "--xz", "--file", file, "--directory", place, *flags, *names)


def unpack(name: str, place: pathlib.Path) -> None:
    run("tar", "--extract", "--xz", "--file", ARCHIVES / f"{name}.tar.xz", "--directory", place)
