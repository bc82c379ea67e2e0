"""A scope owns asyncio tasks; no task outlives the scope that started it.

Theory: tasks are kept in the order in which they were started, and are cancelled newest first, so that a run is
repeatable (a TaskGroup cancels in the order of addresses). The failure of a task is logged, and does not affect others.
"""

import asyncio
import logging
from collections.abc import Coroutine
from typing import Any

log = logging.getLogger("gossip")


class Scope:
    """Owns tasks in the order of their start; call `close()` in a finally."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._closed = False

    def __len__(self) -> int:
        return len(self._tasks)

    def spawn[T](self, work: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T] | None:
        """Start a task; returns None, without a leak, when the scope is closed."""
        if self._closed:
            work.close()
            return None
        task = asyncio.get_running_loop().create_task(work, name=f"{self.name}/{name}")
        self._tasks[task] = None
        task.add_done_callback(self._ended)
        return task

    def _ended(self, task: asyncio.Task[Any]) -> None:
        self._tasks.pop(task, None)
        if not task.cancelled() and task.exception() is not None:
            log.error("task %s failed", task.get_name(), exc_info=task.exception())

    async def close(self) -> None:
        """Cancel all tasks, newest first, and wait for each. Idempotent."""
        self._closed = True
        while self._tasks:
            task = next(reversed(self._tasks))
            self._tasks.pop(task)
            if task is not asyncio.current_task():
                task.cancel()
                await asyncio.wait([task])
