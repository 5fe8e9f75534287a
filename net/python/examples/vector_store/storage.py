"""The directory that all processes share. It stands in for a message queue and an object store."""

import contextlib
import itertools
import os
import pathlib
import tempfile

import numpy as np
from rows import Rows


class RowLog:
    """The rows of one channel, as numbered batches. It has no lock, which a frozen proxy would keep."""

    def __init__(self, directory: pathlib.Path, collection: int, channel: int, row_type: np.dtype[np.void]) -> None:
        self.path = directory / f"{collection}-{channel}.log"
        self.row_type = row_type
        # All numbers below this one are taken.
        self.end = 0

        self.path.mkdir(exist_ok=True)
        sync(directory)

    def append(self, rows: Rows) -> None:
        with tempfile.NamedTemporaryFile(dir=self.path) as draft:
            draft.write(rows.tobytes())
            draft.flush()
            os.fsync(draft.fileno())

            # A link fails if its name is taken, so the batch appears whole, under the first free number.
            for number in itertools.count(self.end):
                with contextlib.suppress(FileExistsError):
                    os.link(draft.name, self.path / str(number))
                    self.end = number + 1
                    break

        sync(self.path)

    def read(self, position: int) -> tuple[list[Rows], int]:
        """All batches from the one with this number on, and the number of the next batch."""
        paths = (self.path / str(number) for number in itertools.count(position))
        batches = [path.read_bytes() for path in itertools.takewhile(pathlib.Path.exists, paths)]
        if batches:
            # No checkpoint may lie behind a batch that a power loss can take back.
            sync(self.path)

        return [np.frombuffer(batch, self.row_type) for batch in batches], position + len(batches)


def store(path: pathlib.Path, rows: Rows) -> None:
    """Writes a segment's file, whole or not at all."""
    draft = path.with_suffix(".draft")
    with draft.open("wb") as file:
        np.save(file, rows)

    sync(draft)
    draft.replace(path)
    sync(path.parent)


def load(path: pathlib.Path) -> Rows:
    rows: Rows = np.load(path)
    return rows


def sync(path: pathlib.Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
