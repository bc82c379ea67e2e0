"""Disk: writes the core's output durably and in order, while the event loop continues.

Theory: everything that arrives during a write shares the next sync (group commit). Messages that depend on a write are
sent only when it is durable. A full disk has written nothing. In that case, all waiting writes are dropped here,
because the core returns them again. After a failed write, nothing is written any more.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Protocol

from daemon.consensus.logstore import LogStore, StoreBroken, StoreFull
from daemon.consensus.port import Entry, HardState, Ready

#: the most entries in one sync, so that the first entries of a burst do not wait too long.
ENTRIES_MAX = 4096


class DiskOwner(Protocol):
    """The component that gets the results of the writes."""

    def on_written(self, batch: Sequence[Ready]) -> None:
        """All of these are durable."""

    def on_full(self, first_index: int, error: StoreFull) -> None:
        """The disk is full: it has taken no entry from this index on, and no later Ready."""

    def on_broken(self, error: StoreBroken) -> None:
        """A write has failed, so the content of the disk is unknown; nothing more is written."""


class Disk:
    """The only writer of a store. `run` is its main loop."""

    def __init__(self, store: LogStore, in_writer: Callable[..., Awaitable[Any]], owner: DiskOwner) -> None:
        self._store = store
        self._in_writer = in_writer
        self._owner = owner
        self._waiting: deque[Ready] = deque()
        self._wake = asyncio.Event()
        self.is_idle = True

    def put(self, ready: Ready) -> None:
        """Queue something to write, or messages that must wait for the current write."""
        if ready.to_persist or not self.is_idle:
            self._waiting.append(ready)
            self.is_idle = False
            self._wake.set()
        else:
            self._owner.on_written((ready,))

    async def run(self) -> None:
        """Write until the disk fails."""
        while True:
            while not self._waiting:
                self.is_idle = True
                self._wake.clear()
                await self._wake.wait()
            batch = self._take()
            try:
                await self._write(batch)
            except StoreFull as error:
                self._waiting.clear()
                entries = [entry for ready in batch for entry in ready.entries]
                first = min((e.index for e in entries), default=self._store.last_index + 1)
                self._owner.on_full(first, error)
            except StoreBroken as error:
                self._waiting.clear()
                self._owner.on_broken(error)
                return
            else:
                self._owner.on_written(batch)

    async def note_committed(self, index: int, term: int) -> None:
        """Store that an entry is committed, so that a start without a leader can apply it."""

        def write() -> None:
            # a quorum may have it before this disk does
            if self._store.term(index) == term:
                self._store.note_committed(index)

        if index > self._store.commit_index:
            await self._in_writer(write)

    def _take(self) -> list[Ready]:
        """The Readys that share the next sync. A snapshot always starts a new one."""
        batch = [self._waiting.popleft()]
        count = len(batch[0].entries)
        while self._waiting and self._waiting[0].snapshot is None and count < ENTRIES_MAX:
            count += len(self._waiting[0].entries)
            batch.append(self._waiting.popleft())
        return batch

    async def _write(self, batch: Sequence[Ready]) -> None:
        snapshot = batch[0].snapshot
        if snapshot is not None:
            await self._in_writer(self._store.install, snapshot, batch[0].hard_state)
        hard_state, truncate_from, entries = merged(batch)
        if hard_state or truncate_from or entries:
            await self._in_writer(self._store.append, entries, hard_state, truncate_from)


def merged(batch: Sequence[Ready]) -> tuple[HardState | None, int, list[Entry]]:
    """(hard state, truncate from, entries) of several Readys, combined into one write with the same result."""
    hard_state: HardState | None = None
    truncate_from = 0
    entries: list[Entry] = []
    for ready in batch:
        hard_state = ready.hard_state or hard_state
        if ready.truncate_from:
            while entries and entries[-1].index >= ready.truncate_from:
                entries.pop()
            truncate_from = min(truncate_from or ready.truncate_from, ready.truncate_from)
        entries.extend(ready.entries)
    return hard_state, truncate_from, entries
