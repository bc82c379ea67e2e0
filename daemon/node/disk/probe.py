"""Measures the file systems on which a node keeps allocations, volumes and images."""

import asyncio
import os
import threading
from collections.abc import Iterable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec.structs import replace

from daemon.api.diagnosis import Disk
from plugins.mounts import mount_point_of
from plugins.private import replace_private_file, stored_json


class _Seen(msgspec.Struct, frozen=True):
    """What a directory has had: its innermost mount point, and a file system that could be written."""

    mount_point: str
    was_writable: bool = False

    def is_unmounted(self, present_mount_point: str) -> bool:
        return Path(present_mount_point) in Path(self.mount_point).parents


class DiskProbe:
    """A mount may hang for ever, so it uses one thread at a time, for which the agent's exit does not wait."""

    def __init__(self, memory: Path | None = None) -> None:
        """`memory`: the file that tells the next agent what this one has seen."""
        self._memory = memory
        self._running: Future[tuple[Disk, ...]] | None = None
        self._path = ""
        self._seen: dict[str, _Seen] = {}
        self._stored: dict[str, _Seen] | None = None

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

    def check_mounted(self, paths: Iterable[str]) -> None:
        """Keep a task from writing to a bare mount point, where its data would vanish. Blocking. Raises: OSError."""
        seen = self._load() if self._stored is None else self._seen
        for path in paths:
            if (former := seen.get(path)) is not None and former.is_unmounted(mount_point_of(path)):
                raise OSError(
                    f"the volume at {path} was on {former.mount_point}, which is not mounted; mount it or, if you "
                    f"have moved the data, delete {self._memory} and restart the agent"
                )

    def forget(self, path: str) -> None:
        """An operator has accepted the directory that is at this path now."""
        self._seen = {key: each for key, each in self._seen.items() if key != path}

    def check_parent_mounted(self, directory: Path) -> None:
        """Keep a new volume off a bare mount point, by the other volumes in its directory. Raises: OSError."""
        seen = self._load() if self._stored is None else self._seen.copy()
        self.check_mounted(
            path
            for path, each in seen.items()
            if Path(path).parent == directory and directory.is_relative_to(each.mount_point)
        )

    def _measure(self, paths: Mapping[str, bool], result: Future[tuple[Disk, ...]]) -> None:
        disks: dict[object, Disk] = {}
        if self._stored is None:
            self._seen = self._stored = self._load()
        self._seen = {path: each for path, each in self._seen.items() if path in paths}
        for path, must_exist in paths.items():
            self._path = path
            try:
                device = os.stat(path).st_dev  # path: no task can replace the root of a volume
                found = os.statvfs(path)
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
            if found.f_flag & os.ST_RDONLY and not disk.problem:
                continue  # an image, such as a squashfs, is always full
            # a directory with a project quota has a size of its own
            key = device, disk.total_bytes, disk.problem
            disks[key] = replace(disks[key], others=(*disks[key].others, path)) if key in disks else disk
        if self._memory is not None and self._seen != self._stored:
            with suppress(OSError):  # the next measurement tries again
                replace_private_file(self._memory, msgspec.json.encode(self._seen), sync=True)
                self._stored = self._seen
        result.set_result(tuple(disks.values()))

    def _load(self) -> dict[str, _Seen]:
        if self._memory is None:
            return {}
        return stored_json(self._memory, dict[str, _Seen]) or {}

    def _problem(self, path: str, found: os.statvfs_result) -> str:
        mount_point = mount_point_of(path)
        former = self._seen.get(path, _Seen(mount_point))
        if former.is_unmounted(mount_point):
            return f"{former.mount_point} is no longer mounted"
        is_writable = not found.f_flag & os.ST_RDONLY
        self._seen[path] = _Seen(mount_point, is_writable or former.was_writable)
        return "its file system has become read-only" if former.was_writable and not is_writable else ""
