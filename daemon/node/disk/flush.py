"""Flushes file systems for the tasks that have completed.

Theory: this is a group commit. The callers that arrive during a flush share the next one, so a crowd of short tasks
costs few flushes, and a disk that hangs occupies only one thread for each directory.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path


class Flusher:
    """One for each node. `sync` blocks until the file system of a directory has everything on its disk."""

    def __init__(self, sync: Callable[[Path], None]) -> None:
        self._sync = sync
        self._running: dict[Path, asyncio.Future[None]] = {}

    async def flush(self, directory: Path) -> None:
        """Wait until all that was written before the call is on the disk. Raises: OSError."""
        if (earlier := self._running.get(directory)) is not None:
            # it may have begun before the caller's last write
            await asyncio.wait([earlier])
        if directory not in self._running:
            flush = asyncio.get_running_loop().run_in_executor(None, self._sync, directory)
            flush.add_done_callback(lambda _: self._running.pop(directory))
            self._running[directory] = flush
        await asyncio.shield(self._running[directory])
