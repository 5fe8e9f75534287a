"""Keeps a collection's routes at hand, so that stale reads can go on without the masters."""

import threading
from typing import Self

from . import limits
from .client import Client, log
from .errors import Code, Error, NotServed, Refused
from .routes import Routes


class Reader:
    """It follows the routes of one loaded collection in a background thread. Threads may share it."""

    def __init__(self, client: Client, collection: str) -> None:
        self._client = client
        self._collection = collection
        self._closed = threading.Event()

        self._lock = threading.Lock()
        # The newest complete routes, if there are any. They are replaced, and never changed.
        self._last = Routes()
        threading.Thread(target=self._follow, name=f"routes of {collection}", daemon=True).start()

    def routes(self, *, stale: bool = False) -> Routes:
        """Complete routes, which the caller must not change, or else `NotServed`.

        They include every change before the call. With `stale`, they are the last known ones, and no master is called.
        """
        routes = self._last if stale else self._current()
        if not routes.complete:
            raise NotServed(f"no complete routes of collection {self._collection} are known")
        return routes

    def close(self) -> None:
        """The thread ends with the next reply of a master."""
        self._closed.set()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _current(self) -> Routes:
        routes, more = self._last.copy(), True

        while more:
            try:
                reply = self._client.call("v2/routes/get", collection=self._collection, after=routes.position)
            except Refused as refusal:
                if refusal.code is not Code.INVALID or routes.position is None:
                    raise
                # The position is one of the cluster before a restore.
                self._last, routes = Routes(), Routes()
            else:
                routes.apply(reply)
                more = reply["more"]

        self._keep(routes)
        return routes

    def _keep(self, routes: Routes) -> None:
        with self._lock:
            if routes.complete and routes.version >= self._last.version:
                self._last = routes

    def _follow(self) -> None:
        while not self._closed.is_set():
            try:
                self._watch()
            except Error as error:
                log.info("cannot follow the routes of %s: %s", self._collection, error)
                # The collection was dropped or released, or the cluster was restored.
                if isinstance(error, Refused) and error.code in (Code.NOT_FOUND, Code.PRECONDITION, Code.INVALID):
                    self._last = Routes()
                self._closed.wait(limits.RETRY_SECONDS)

    def _watch(self) -> None:
        routes = Routes()
        for reply in self._client.watch("v2/routes/watch", collection=self._collection):
            if self._closed.is_set():
                return

            routes.apply(reply)
            if routes.complete:
                self._keep(routes.copy())
