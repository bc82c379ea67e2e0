"""Remembers the containers that were to be removed while their engine was away, and removes them when it is back.

Theory: nothing runs in these containers, so their allocations may end without the engine. Each has a file, because a
restarted agent has no handle from which it could learn that. encamp gives no container a restart policy, but a person
may have (`docker update`). So the removal is forced, and comes before any other start.
"""

import asyncio
import logging
import os
from collections import defaultdict
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from urllib.parse import quote, unquote

from plugins.docker_driver.stream import EngineDown
from plugins.driver import DriverError


class Leftovers:
    """By task id. Owned by the driver. `remove` removes what is left of one task."""

    def __init__(
        self, directory: Path, remove: Callable[[str], Awaitable[None]], logger: logging.Logger
    ) -> None:
        self._directory = directory
        self._remove = remove
        self._logger = logger
        self._task_ids: set[str] = set()
        with suppress(FileNotFoundError):
            self._task_ids.update(map(unquote, os.listdir(directory)))
        #: the node, a start and the engine's return may all ask for the same removal.
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._removal: asyncio.Task[None] | None = None

    def __contains__(self, task_id: str) -> bool:
        return task_id in self._task_ids

    async def add(self, task_id: str) -> None:
        if task_id in self._task_ids:
            return
        self._task_ids.add(task_id)
        try:
            await asyncio.to_thread(self._directory.mkdir, exist_ok=True)
            await asyncio.to_thread(self._file(task_id).touch)
        except OSError as error:
            self._logger.warning("a restarted agent will not know that task %s has ended: %s", task_id, error)

    async def discard(self, task_id: str) -> None:
        if task_id in self._task_ids:
            await asyncio.to_thread(self._file(task_id).unlink, missing_ok=True)
            self._task_ids.discard(task_id)

    def _file(self, task_id: str) -> Path:
        return self._directory / quote(task_id, safe="")

    async def remove(self, task_id: str) -> None:
        """Raises: DriverError."""
        async with self._locks[task_id]:
            if task_id in self._task_ids:
                await self._remove(task_id)
                await self.discard(task_id)
        self._locks.pop(task_id, None)

    async def remove_all(self) -> None:
        """One that the engine refuses to remove stays for the next call. Raises: EngineDown."""
        task_ids = sorted(self._task_ids)
        outcomes = await asyncio.gather(*map(self.remove, task_ids), return_exceptions=True)
        for task_id, outcome in zip(task_ids, outcomes, strict=True):
            if isinstance(outcome, DriverError | OSError) and not isinstance(outcome, EngineDown):
                self._logger.warning("the container of task %s cannot be removed yet: %s", task_id, outcome)
            elif outcome is not None:
                raise outcome

    def remove_soon(self) -> None:
        """Call it whenever the engine has responded."""
        if self._task_ids and (self._removal is None or self._removal.done()):
            self._removal = asyncio.create_task(self._try_removal(), name="docker leftovers")

    async def _try_removal(self) -> None:
        try:
            await self.remove_all()
        except EngineDown as error:
            self._logger.warning("ended containers stay until their engine is back: %s", error)

    async def close(self) -> None:
        if self._removal is not None:
            self._removal.cancel()
            await asyncio.wait([self._removal])
