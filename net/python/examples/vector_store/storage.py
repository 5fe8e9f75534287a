"""The directory that all processes share. It stands in for a message queue and an object store."""

import fcntl
import os
import pathlib

import numpy as np
from rows import Rows


class RowLog:
    """The rows of one channel, in the order of their arrival. A position is a number of rows."""

    def __init__(self, directory: pathlib.Path, collection: int, channel: int, row_type: np.dtype[np.void]) -> None:
        self.path = directory / f"{collection}-{channel}.log"
        self.row_type = row_type

        self.path.touch()
        sync(directory)

    def append(self, rows: Rows) -> None:
        with self.path.open("ab") as file:
            fcntl.flock(file, fcntl.LOCK_EX)

            # A proxy that was killed may have left a part of a row.
            size = file.seek(0, os.SEEK_END)
            file.truncate(size - size % self.row_type.itemsize)

            file.write(rows.tobytes())
            file.flush()
            os.fsync(file.fileno())

    def read(self, position: int) -> Rows:
        """All rows from the position to the end."""
        with self.path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH)
            file.seek(position * self.row_type.itemsize)
            data = file.read()

        return np.frombuffer(data, self.row_type, count=len(data) // self.row_type.itemsize)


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
