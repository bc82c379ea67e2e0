"""Prevents that a task start which crashes the agent is repeated for ever.

Theory: drivers run in the agent's process. So a driver that exits or crashes its process ends the agent, and the
restarted agent would try the same start again. Therefore each start has a mark on disk while it is in progress. A mark
that a new agent finds belongs to a start that never returned. The agent may have been killed for another reason, so
such a start gets a second try, during which no other suspect starts. If the agent ends again, this start is the cause.
"""

import asyncio
import contextlib
import json
import logging
from collections.abc import Awaitable, Callable
from pathlib import Path

from plugins.driver import DriverError
from plugins.supervisor.types import key_of

log = logging.getLogger("encamp.node")

#: after this many ends of the agent during one start, the start is the cause.
ENDS_MAX = 2
#: if a suspect has not ended the agent after this time, the next suspect may start.
_ALONE_S = 5.0
#: how long a suspect waits until the servers know that the agent is back. They may be away.
_HEARD_S = 10.0


class EndedAgent(DriverError):
    """The agent has ended more than once while it started this task."""


class StartMarks:
    """One small file for each start in progress. It is not synced to disk: a power cut is not the driver's fault."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def load(self) -> dict[str, int]:
        """Task ids, and how often the agent ended during their start. Damaged marks are ignored and removed."""
        found: dict[str, int] = {}
        for path in sorted(self._directory.glob("*.json")):
            try:
                task_id, ends = json.loads(path.read_text())
                found[str(task_id)] = int(ends)
            except OSError, ValueError, TypeError:
                path.unlink(missing_ok=True)
        return found

    def put(self, task_id: str, ends: int) -> None:
        """Mark the begin of a start. `ends`: how often the agent will have ended during this start, if it ends now."""
        if not self._directory.is_dir():
            self._directory.mkdir(mode=0o700)
        with open(f"{self._directory}/{key_of(task_id)}.json", "wb", buffering=0) as file:
            file.write(json.dumps([task_id, ends]).encode())

    def remove(self, task_id: str) -> None:
        """Remove the mark: the start is over, with or without success."""
        (self._directory / f"{key_of(task_id)}.json").unlink(missing_ok=True)


class Starts:
    """All task starts of a node. Owned by the driver manager."""

    def __init__(self, marks: StartMarks, *, rebooted: bool, heard: asyncio.Event) -> None:
        """`heard`: set when the servers know that the agent is back."""
        self._marks = marks
        self._heard = heard
        self._suspects = marks.load()
        self._lock = asyncio.Lock()
        if rebooted:
            for task_id in list(self._suspects):
                self._forget(task_id)

    def keep_only(self, is_known: Callable[[str], bool]) -> None:
        """Forget the marks of tasks that will not be started again."""
        for task_id in [task_id for task_id in self._suspects if not is_known(task_id)]:
            self._forget(task_id)

    async def run[T](self, task_id: str, start: Callable[[], Awaitable[T]]) -> T:
        """Call a driver's start, with a mark. Raises: EndedAgent when the start must not be tried again; what `start`
        raises."""
        ends = self._suspects.get(task_id, 0)
        if ends == 0:
            return await self._marked(task_id, 1, start)
        if ends >= ENDS_MAX:
            self._forget(task_id)
            raise EndedAgent(
                f"the node's agent exited {ends} times while starting this task, so the start is not "
                "retried; fix the driver, or change the job"
            )
        log.warning("the agent exited while starting task %s; retrying", task_id)
        async with self._lock:
            # if the agent ends again, the servers must not count the node as lost before the next agent is running
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._heard.wait(), _HEARD_S)
            work = asyncio.ensure_future(self._marked(task_id, ends + 1, start))
            try:
                await asyncio.wait([work], timeout=_ALONE_S)
            except asyncio.CancelledError:
                work.cancel()
                await asyncio.wait([work])
                raise
        return await work

    async def _marked[T](self, task_id: str, ends: int, start: Callable[[], Awaitable[T]]) -> T:
        with contextlib.suppress(OSError):  # the disk is full: start without a mark
            self._marks.put(task_id, ends)
        try:
            return await start()
        finally:
            self._forget(task_id)

    def _forget(self, task_id: str) -> None:
        self._suspects.pop(task_id, None)
        with contextlib.suppress(OSError):
            self._marks.remove(task_id)
