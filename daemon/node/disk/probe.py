"""Measures the file systems on which a node keeps allocations, volumes and images."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Mapping
from concurrent.futures import Future
from pathlib import Path

from msgspec.structs import replace

from daemon.api.diagnosis import Disk


class DiskProbe:
    """A mount may hang for ever, so it uses one thread at a time, for which the agent's exit does not wait."""

    def __init__(self) -> None:
        self._running: Future[tuple[Disk, ...]] | None = None
        self._path = ""
        #: the innermost mount point that each path has had.
        self._mount_points: dict[str, str] = {}

    async def measure(self, paths: Mapping[str, bool], limit_s: float = 1.5) -> tuple[Disk, ...]:
        """One entry for each file system, with its first path. `paths`: whether each must exist."""
        if self._running is None or self._running.done():
            self._running = Future()
            self._running.set_running_or_notify_cancel()
            threading.Thread(target=self._measure, args=(paths, self._running), daemon=True).start()
        try:
            return await asyncio.wait_for(asyncio.wrap_future(self._running), limit_s)
        except TimeoutError:
            return (Disk(path=self._path, problem="its file system does not respond"),)

    def _measure(self, paths: Mapping[str, bool], result: Future[tuple[Disk, ...]]) -> None:
        disks: dict[object, Disk] = {}
        self._mount_points = {path: each for path, each in self._mount_points.items() if path in paths}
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
                device=device,
                free_bytes=found.f_bavail * found.f_frsize,
                total_bytes=found.f_blocks * found.f_frsize,
                free_inodes=found.f_favail,
                total_inodes=found.f_files,
                problem=self._problem(path, found) if must_exist else "",
            )
            # a directory with a project quota has a size of its own
            key = device, disk.total_bytes, disk.problem
            disks[key] = replace(disks[key], others=(*disks[key].others, path)) if key in disks else disk
        result.set_result(tuple(disks.values()))

    def _problem(self, path: str, found: os.statvfs_result) -> str:
        mount_point = os.path.realpath(path)
        while mount_point != "/" and not os.path.ismount(mount_point):
            mount_point = os.path.dirname(mount_point)
        former = self._mount_points.get(path, mount_point)
        if Path(mount_point) in Path(former).parents:
            return f"{former} is no longer mounted"
        self._mount_points[path] = mount_point
        return "its file system is read-only" if found.f_flag & os.ST_RDONLY else ""
