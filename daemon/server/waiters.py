"""Blocking queries, grouped by what they wait for: a table, or one row of it.

Theory: thousands of people and programs may each follow another job. A change wakes only those queries whose answer it
may change, and costs nothing for the others. No log entry is applied between the moment when an answer is read and the
moment when its query starts to wait, so no change is missed.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from daemon.state.changes import Changes

#: a topic of the state, or (table name, key of a row); see daemon/state/tables.py.
Topic = str | tuple[str, object]
_Waiter = asyncio.Future[None]


class Waiters:
    """Consumer of changes."""

    def __init__(self) -> None:
        self._waiting: dict[Topic, dict[_Waiter, None]] = {}
        #: how many queries wait for rows.
        self._for_rows = 0

    async def wait(self, topics: Iterable[Topic], timeout_s: float) -> None:
        """Return when one of them has changed, or when the time is up."""
        topics = tuple(topics)
        waiter: _Waiter = asyncio.get_running_loop().create_future()
        for topic in topics:
            self._waiting.setdefault(topic, {})[waiter] = None
            self._for_rows += isinstance(topic, tuple)
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await waiter
        finally:
            for topic in topics:
                self._forget(topic, waiter)

    def _forget(self, topic: Topic, waiter: _Waiter) -> None:
        waiters = self._waiting[topic]
        del waiters[waiter]
        self._for_rows -= isinstance(topic, tuple)
        if not waiters:
            del self._waiting[topic]

    def observe(self, changes: Changes) -> None:
        """Wake the queries that wait for what an entry has changed."""
        if not self._waiting:
            return
        if changes.reset:
            self._wake(list(self._waiting))
            return
        self._wake(changes.tables)
        if self._for_rows:
            # new allocations in a block wake no query: a client that waits for an allocation has seen it before
            self._wake(("jobs", each.key) for pair in changes.jobs for each in pair if each is not None)
            self._wake((table, key) for table, keys in changes.rows.items() for key in keys)
            for table in ("nodes", "evals", "deployments", "allocs"):
                rows = getattr(changes, table)
                self._wake((table, each.id) for pair in rows for each in pair if each is not None)

    def _wake(self, topics: Iterable[Topic]) -> None:
        for topic in topics:
            for waiter in self._waiting.get(topic, ()):
                if not waiter.done():
                    waiter.set_result(None)
