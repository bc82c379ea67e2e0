"""A scope owns asyncio tasks; no task outlives the scope that started it.

Theory: asyncio.TaskGroup keeps its tasks in a set and cancels them in the order of their addresses, which would make a
simulation unrepeatable. A Scope keeps its tasks in the order in which they were started, and cancels the newest first,
as a stack unwinds. The failure of a task is reported once, through `on_failure`. It does not cancel the other tasks,
unless the owner does so.

Not here: retries after expected errors (see retry.py), threads, processes.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from typing import Any

from plugins.loops import keep_running

log = logging.getLogger("encamp.scope")

#: seconds after which a task that has not ended is cancelled again.
RECANCEL_S = 1.0


class Scope:
    """Ordered owner of tasks. Use `async with Scope("name") as scope` or `close()` in a finally."""

    def __init__(self, name: str, *, on_failure: Callable[[str, BaseException], None] | None = None) -> None:
        self.name = name
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._on_failure = on_failure
        self._closed = False

    def __len__(self) -> int:
        return len(self._tasks)

    async def __aenter__(self) -> Scope:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close()

    def spawn[T](self, work: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T]:
        """Start a task that this scope owns.

        Raises: RuntimeError when the scope is closed (the coroutine is closed, not leaked).
        """
        if self._closed:
            work.close()
            raise RuntimeError(f"scope {self.name!r} is closed; cannot start {name!r}")
        task = asyncio.get_running_loop().create_task(work, name=f"{self.name}/{name}")
        self._tasks[task] = None
        task.add_done_callback(self._finished)
        return task

    def keep[T](self, kind: str, loop: Callable[[], Awaitable[T]], of: str = "") -> asyncio.Task[T]:
        """Start a long-lived loop, which is restarted and reported if it raises. Raises: as `spawn`."""
        return self.spawn(keep_running(kind, loop, of=of), of or kind)

    def _finished(self, task: asyncio.Task[Any]) -> None:
        self._tasks.pop(task, None)
        if task.cancelled():
            return
        error = task.exception()
        if error is None:
            return
        if self._on_failure is not None:
            self._on_failure(task.get_name(), error)
        else:
            log.error("task %s failed", task.get_name(), exc_info=error)

    async def drain(self) -> None:
        """Wait until all tasks have ended on their own."""
        while self._tasks:
            await asyncio.wait([next(iter(self._tasks))])

    async def close(self) -> None:
        """Cancel all tasks, newest first, and wait until each has ended. Idempotent.

        If the caller is cancelled during this wait, the wait continues, and the cancellation is raised at its end.
        Otherwise some tasks would stay.
        """
        self._closed = True
        loop = asyncio.get_running_loop()
        impatience: asyncio.CancelledError | None = None
        while self._tasks:
            task = next(reversed(self._tasks))
            if task is asyncio.current_task():
                self._tasks.pop(task)
                continue
            while not task.done():
                # again if necessary: an error in a `finally` replaces the cancellation, and a loop may catch it
                task.cancel()
                until_s = loop.time() + RECANCEL_S
                while not task.done() and (left_s := until_s - loop.time()) > 0:
                    try:
                        await asyncio.wait([task], timeout=left_s)
                    except asyncio.CancelledError as error:
                        impatience = error
            self._tasks.pop(task, None)
        if impatience is not None:
            raise impatience


async def run_all[T](name: str, works: Iterable[Coroutine[Any, Any, T]]) -> list[asyncio.Task[T]]:
    """Run them at the same time, in a scope of their own. Returns their tasks, when all have ended."""
    async with Scope(name) as scope:
        tasks = [scope.spawn(work, str(number)) for number, work in enumerate(works)]
        await scope.drain()
        return tasks
