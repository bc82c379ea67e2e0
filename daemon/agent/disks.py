"""Measures the file systems on which a node keeps allocations, volumes and images."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Mapping
from concurrent.futures import Future

from daemon.api.diagnosis import Disk

_LIMIT_S = 1.5


class DiskProbe:
    """A mount may hang for ever, so it uses one thread at a time, for which the agent's exit does not wait."""

    def __init__(self) -> None:
        self._running: Future[tuple[Disk, ...]] | None = None
        self._path = ""

    async def measure(self, paths: Mapping[str, bool]) -> tuple[Disk, ...]:
        """One entry for each file system, with its first path. `paths`: whether each must exist."""
        if self._running is None or self._running.done():
            self._running = Future()
            self._running.set_running_or_notify_cancel()
            threading.Thread(target=self._measure, args=(paths, self._running), daemon=True).start()
        try:
            return await asyncio.wait_for(asyncio.wrap_future(self._running), _LIMIT_S)
        except TimeoutError:
            return (Disk(path=self._path, problem="its file system does not respond"),)

    def _measure(self, paths: Mapping[str, bool], result: Future[tuple[Disk, ...]]) -> None:
        disks: dict[object, Disk] = {}
        for path, must_exist in paths.items():
            self._path = path
            try:
                device, found = os.stat(path).st_dev, os.statvfs(path)
            except OSError as error:
                if must_exist and not isinstance(error, PermissionError):
                    disks[path] = Disk(path=path, problem=error.strerror or str(error))
                continue
            disk = Disk(
                path=path,
                free_bytes=found.f_bavail * found.f_frsize,
                total_bytes=found.f_blocks * found.f_frsize,
                free_inodes=found.f_favail,
                total_inodes=found.f_files,
                problem="its file system is read-only" if must_exist and found.f_flag & os.ST_RDONLY else "",
            )
            # a directory with a project quota has a size of its own
            disks.setdefault((device, disk.total_bytes, disk.problem), disk)
        result.set_result(tuple(disks.values()))
