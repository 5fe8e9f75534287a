"""Rows, as they are in memory, in the row log and in segments; and the search in them."""

from collections.abc import Iterable

import numpy as np
from numpy.typing import NDArray
from quorate import Message

Rows = NDArray[np.void]
# The square of a row's distance, and its id.
Hit = tuple[float, int]


def row_type(collection: Message) -> np.dtype[np.void]:
    dimensions = [it["dimension"] for it in collection["fields"] if it["type"] == "FIELD_TYPE_FLOAT_VECTOR"]
    if len(dimensions) != 1:
        raise ValueError(f"collection {collection['name']} has {len(dimensions)} float vectors: this store needs one")

    return np.dtype([("timestamp", "<u8"), ("segment", "<u8"), ("id", "<i8"), ("vector", "<f4", (dimensions[0],))])


def nearest(segments: Iterable[Rows], vector: list[float], count: int) -> list[Hit]:
    """Rows at the same distance come in order of their ids, so an answer does not depend on where they are."""
    query = np.asarray(vector, dtype=np.float64)
    hits: list[Hit] = []

    for rows in segments:
        distances = np.square(rows["vector"] - query).sum(axis=1)
        best = np.lexsort((rows["id"], distances))[:count]
        hits += zip(distances[best].tolist(), rows["id"][best].tolist(), strict=True)

    return sorted(hits)[:count]
