"""Finds containers of this node whose task is unknown, and removes them.

Theory: if an agent is killed after the engine has created a container, and before the agent has recorded it, the
container is left behind. Each container has a label with its node. A container of an earlier node in the same place,
whose data directory was moved away, is recognized by the allocation directory that it mounts. A container is removed
only if the driver does not know its task and it is older than a grace period, because a start may be in progress. The
first search waits for one period, so that a restarted agent can recover its tasks first.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from plugins.docker_driver.create import LABEL_ALLOC, LABEL_NODE, LABEL_TASK
from plugins.docker_driver.engine import Engine
from plugins.docker_driver.settings import DanglingSettings
from plugins.docker_driver.units import duration_s
from plugins.driver import DriverError
from plugins.loops import keep_running


def dangling_ids(
    listed: list[dict[str, Any]], knows: Callable[[str], bool], grace_s: float, now_s: float
) -> list[str]:
    """Ids of the containers that are old enough and whose task is unknown. Pure."""
    return [
        str(entry["Id"])
        for entry in listed
        if not knows(_owner(entry.get("Labels") or {}))
        and now_s - float(entry.get("Created") or now_s) > grace_s
    ]


def _owner(labels: dict[str, str]) -> str:
    """The task of a container. The pause container of an allocation belongs to all its tasks."""
    return str(labels.get(LABEL_TASK) or labels.get(LABEL_ALLOC, ""))


def own_tasks(listed: list[dict[str, Any]], node_id: str, alloc_dir: Path | None) -> list[str]:
    """Task ids of the containers that this node, or an earlier one in its place, has created. Pure."""

    def is_own(entry: dict[str, Any]) -> bool:
        if entry["Labels"].get(LABEL_NODE) == node_id:
            return True
        sources = [str(mount.get("Source", "")) for mount in entry.get("Mounts") or ()]
        return alloc_dir is not None and any(source.startswith(f"{alloc_dir}/") for source in sources)

    return [str(entry["Labels"][LABEL_TASK]) for entry in listed if is_own(entry)]


class Dangling:
    """The periodic search. Owned by the driver."""

    def __init__(
        self,
        engine: Engine,
        settings: DanglingSettings,
        node_id: str,
        knows: Callable[[str], bool],
        logger: logging.Logger,
        *,
        tidy: Callable[[], Awaitable[None]],
    ) -> None:
        self.engine = engine
        self.settings = settings
        self.node_id = node_id
        self.knows = knows
        self.logger = logger
        self._tidy = tidy
        self._aio_task: asyncio.Task[None] | None = None

    def begin(self) -> None:
        """Start the search, once."""
        if self.settings.enabled and self._aio_task is None:
            self._aio_task = asyncio.create_task(
                keep_running("container search", self._run), name="docker dangling containers"
            )

    async def _run(self) -> None:
        period_s = duration_s(self.settings.period)
        while True:
            await asyncio.sleep(period_s)
            try:
                await self.search()
                await self._tidy()
            except DriverError as error:
                self.logger.warning("cannot search for containers without an owner: %s", error)

    async def search(self) -> list[str]:
        """One search; the ids of what was (or, in a dry run, would be) removed."""
        label = f"{LABEL_NODE}={self.node_id}"
        listed = await self.engine.call(lambda client: client.containers(all=True, filters={"label": label}))
        grace_s = duration_s(self.settings.creation_grace)
        found = dangling_ids(listed, self.knows, grace_s, time.time())
        for container_id in found:
            if self.settings.dry_run:
                self.logger.info("container %s has no owner (dry run: it stays)", container_id[:12])
                continue
            self.logger.warning("removing container %s, which has no owner", container_id[:12])
            try:
                await self.engine.call(
                    lambda client, container_id=container_id: client.remove_container(  # type: ignore[misc]
                        container_id, force=True, v=True
                    )
                )
            except DriverError as error:
                self.logger.warning("cannot remove container %s: %s", container_id[:12], error)
        return found

    async def close(self) -> None:
        """End the search."""
        if self._aio_task is not None:
            self._aio_task.cancel()
            await asyncio.wait([self._aio_task])
            self._aio_task = None
