"""Snapshotting: decides when a snapshot is due, writes it while the log continues, and compacts the log.

Theory: the state is frozen on the event loop, between two entries, which costs microseconds. A separate thread encodes
and writes it, with a pause after every piece. The log is compacted only up to the snapshot before the newest, in small
steps between appends. So a damaged newest snapshot can be skipped without loss.
A failed snapshot is reported and retried later; the log continues in the meantime.
"""

import asyncio
import logging
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from daemon.consensus.logstore import LogStore, StoreBroken
from daemon.consensus.options import LogOptions
from daemon.consensus.port import SnapshotMark
from daemon.model.errors import EncampError, Unavailable
from daemon.state.snapshots.snapshot import StateSnapshot
from daemon.state.state import State

_log = logging.getLogger("encamp.log")


class Snapshotter:
    """Takes snapshots of one log. `compact` runs one step of compaction in the writer's thread."""

    def __init__(
        self,
        store: LogStore,
        options: LogOptions,
        compact: Callable[[int], Awaitable[None]],
        on_broken: Callable[[EncampError], None],
    ) -> None:
        self._store = store
        self._options = options
        self._compact = compact
        self._on_broken = on_broken
        self._entries = 0
        self._bytes = 0
        #: changes of allocations since the last snapshot began, and those that it contains.
        self._changes = self._saving = 0
        self._not_before_s = self._retry_s = 0.0
        #: the end of the log at the start; a snapshot before it would only delay the start.
        self._replayed_at = store.last_index
        self._is_ending = False
        self._stop = threading.Event()
        self._aio_task: asyncio.Task[None] | None = None
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="log-snapshot")
        #: index of the newest snapshot; after the next one, the log is compacted up to this index.
        marks = store.snapshots()
        self._newest = marks[0].index if marks else 0

    def count(self, size_bytes: int, changes: int) -> None:
        """Count an entry that was applied since the last snapshot, with the allocations that it has changed."""
        self._entries += 1
        self._bytes += size_bytes
        self._changes += changes

    def hurry(self) -> None:
        """Let the next snapshot be due, because the state had to be rebuilt, and that may happen again."""
        self._entries = self._options.snapshot_entries

    def maybe_start(self, state: State, term: int) -> None:
        """Start a snapshot when one is due and none is in progress."""
        busy = self._aio_task is not None and not self._aio_task.done()
        if self._is_due(state) and not busy and not self._stop.is_set():
            self.start(state, term)

    def _is_due(self, state: State) -> bool:
        options = self._options
        if state.log_index < self._replayed_at:
            return False
        share = 0.0 if self._is_ending else options.snapshot_changed_share
        if self._changes >= max(options.snapshot_changes, share * state.alloc_count):
            return time.monotonic() >= self._retry_s
        is_long = self._entries >= options.snapshot_entries or self._bytes >= options.snapshot_bytes
        return is_long and time.monotonic() >= self._not_before_s

    def start(self, state: State, term: int) -> asyncio.Task[None]:
        """Start a snapshot of the current state."""
        mark = SnapshotMark(index=state.log_index, term=term)
        self._saving = self._changes
        self._entries = self._bytes = self._changes = 0
        self._not_before_s = time.monotonic() + self._options.snapshot_every_s
        self._aio_task = asyncio.create_task(self._take(state.snapshot(), mark), name="log-snapshot")
        return self._aio_task

    async def finish(self, check: Callable[[], None]) -> None:
        """Before an orderly end: save many changes of allocations, which takes less time than to replay them.

        `check` calls `maybe_start` if the state may be saved now.
        """
        self._is_ending = True
        # the snapshot in progress, and one for what has changed since
        for _ in range(2):
            check()
            if self._aio_task is not None and self._saving >= self._options.snapshot_changes:
                await asyncio.wait([self._aio_task])

    async def in_thread(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Run a slow function in the snapshot thread, not the log writer's. It waits for a snapshot in progress."""
        return await asyncio.get_running_loop().run_in_executor(self._thread, function, *arguments)

    async def close(self) -> None:
        """Stop a snapshot that is in progress, and wait for its thread."""
        self._stop.set()
        if self._aio_task is not None:
            await asyncio.gather(self._aio_task, return_exceptions=True)
        self._thread.shutdown(wait=True)

    async def _take(self, handle: StateSnapshot, mark: SnapshotMark) -> None:
        started_s = time.monotonic()
        try:
            await self.in_thread(self._store.write_snapshot, mark, self._paced(handle.pieces()))
            previous, self._newest = self._newest, mark.index
            await self._forget(previous)
        except _Stopped:
            _log.info("the snapshot at entry %d was given up: the log is closing", mark.index)
        except StoreBroken as error:
            self._failed(mark, error)
        except EncampError as error:
            self._failed(mark, error)
        except Exception as error:
            self._failed(mark, Unavailable(f"{type(error).__name__}: {error}"))
            _log.exception("the snapshot at entry %d of %s failed", mark.index, self._store.where)
        else:
            _log.info("snapshot at entry %d, %.2f s", mark.index, time.monotonic() - started_s)

    async def _forget(self, through_index: int) -> None:
        while not self._stop.is_set() and self._store.first_index <= through_index:
            step = min(through_index, self._store.first_index + self._options.compact_entries - 1)
            try:
                await self._compact(step)
            except StoreBroken as error:
                self._on_broken(error)
                raise

    def _failed(self, mark: SnapshotMark, error: EncampError) -> None:
        retry_s = self._options.snapshot_retry_s
        self._not_before_s = self._retry_s = time.monotonic() + retry_s
        self._entries = self._options.snapshot_entries
        _log.error("the snapshot at entry %d failed: %s; next try in %.0f s", mark.index, error, retry_s)

    def _paced(self, pieces: Iterator[bytes]) -> Iterator[bytes]:
        for piece in pieces:
            if self._stop.wait(self._options.snapshot_rest_s):
                raise _Stopped
            yield piece


class _Stopped(Exception):
    """The log is closing."""
