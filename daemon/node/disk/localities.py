"""Tells the servers which of the paths that containers write to are on this machine's own disks."""

import asyncio
import os
import stat
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from daemon.aio.signal import Signal
from daemon.model.job import Task
from daemon.model.node import Node
from daemon.model.storage.config_mounts import config_mounts, listed
from daemon.model.storage.host_paths import LOCALITY, Locality, stays_with_local_paths
from daemon.model.storage.local_data import written_host_paths
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.taskconfig import NodeView
from daemon.node.services.registrations import interpolator_of
from plugins.mounts import SHARED_FILE_SYSTEMS, file_systems, is_in_share

#: a share may be mounted or unmounted at any time.
_CHECK_S = 10.0
#: the least time between two looks at all allocations.
_PAUSE_S = 0.1


class Localities:
    """Owned by the node agent."""

    def __init__(
        self,
        runners: Mapping[str, AllocRunner],
        arrivals: Signal,
        view: Callable[[], NodeView],
        on_change: Callable[[], None],
    ) -> None:
        """`arrivals`: raised for each new runner."""
        self._runners = runners
        self._arrivals = arrivals
        self._view = view
        self._on_change = on_change
        self._attributes: dict[str, str] = {}

    async def run(self) -> None:
        """Report for ever. A node without such mounts has no timer and no thread."""
        while True:
            seen = self._arrivals.value
            mounts = list(self._mounts())
            attributes = await asyncio.to_thread(_attributes, mounts) if mounts else {}
            if attributes != self._attributes:
                self._attributes = attributes
                self._on_change()
            await self._arrivals.wait_past(seen, _CHECK_S if mounts else None)
            await asyncio.sleep(_PAUSE_S)

    def _mounts(self) -> Iterator[tuple[Task, str, str]]:
        """The task, the source as the job has it, and the source with the values of its variables."""
        for placed in (runner.placed for runner in self._runners.values()):
            if stays_with_local_paths(placed.job, placed.group):
                for task in placed.group.tasks:
                    for source in written_host_paths(task):
                        has_variables = "${" in source
                        path = (
                            interpolator_of(placed, task, self._view()).text(source)
                            if has_variables
                            else source
                        )
                        yield task, source, path

    def advertise(self, node: Node) -> Node:
        return replace(node, attributes=node.attributes | self._attributes) if self._attributes else node


def _attributes(mounts: list[tuple[Task, str, str]]) -> dict[str, str]:
    """If a source stands for several paths, a local one decides. Blocking."""
    types = file_systems()
    attributes: dict[str, str] = {}
    for task, source, path in mounts:
        if attributes.get(LOCALITY + source) != Locality.LOCAL:
            locality = of_path(path, types) if path.startswith("/") else of_engine_volume(task, source)
            attributes[LOCALITY + source] = locality.value
    return attributes


def of_path(path: str, types: Mapping[str, str]) -> Locality:
    """The path need not exist. `types`: those of the file systems, by their mount points. Blocking."""
    # a share may hang, so nothing in it is touched
    if is_in_share(os.path.normpath(path), types) or is_in_share(os.path.realpath(path), types):
        return Locality.SHARE
    with suppress(OSError):
        mode = os.stat(path).st_mode  # path: only its type is read
        if not (stat.S_ISDIR(mode) or stat.S_ISREG(mode)):
            return Locality.NO_DATA
    return Locality.LOCAL


def of_engine_volume(task: Task, name: str) -> Locality:
    """Only the engine's own driver with the options of a share is known to keep the data elsewhere."""
    blocks = [mount.entry for mount in config_mounts(task) if mount.engine_volume == name]
    for key in ("volume_options", "driver_config", "options"):
        blocks = _inner(blocks, key)
    is_share = any(str(options.get("type")) in SHARED_FILE_SYSTEMS for options in blocks)
    return Locality.SHARE if is_share else Locality.LOCAL


def _inner(blocks: list[dict[str, Any]], key: str) -> list[dict[str, Any]]:
    return [inner for block in blocks for inner in listed(block.get(key, ())) if isinstance(inner, dict)]
