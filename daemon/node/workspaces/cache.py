"""The folders and Python environments that the tasks of a node share, read-only.

Theory: an entry is made in `staging`, flushed, and then renamed, so one that exists is complete. A task notes the
entries that it uses in a file, which outlasts the agent. When an entry is added, the least recently used of the others
go, until the cache is within its bound.

DIRECTORY/entries/KEY/{data,size}
DIRECTORY/staging/KEY/data
DIRECTORY/users/ALLOCATION
"""

import asyncio
import hashlib
import os
import shutil
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from pathlib import Path
from weakref import WeakValueDictionary

from daemon.aio.threads import in_thread
from daemon.node.disk.flush import Flusher
from plugins.folder import Folder

#: above this share of the disk, nothing unused stays.
_DISK_FULL = 0.8


def key_of(*parts: str | bytes) -> str:
    hasher = hashlib.sha256()
    for part in parts:
        hasher.update(hashlib.sha256(os.fsencode(part)).digest())
    return hasher.hexdigest()


class WorkspaceCache:
    """One for each node. Its methods raise OSError."""

    def __init__(
        self, directory: Path, limit_bytes: int, flusher: Flusher, holds: Callable[[str], bool]
    ) -> None:
        """`holds`: whether an allocation is still on this node."""
        self._directory = directory
        self._limit_bytes = limit_bytes
        self._flusher = flusher
        self._holds = holds
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        #: no entry is removed between the look at its users and its removal.
        self._changing = asyncio.Lock()
        #: key -> the version of a job for which making it has failed, and why.
        self.failures: dict[str, tuple[object, str]] = {}

    async def use(self, key: str, alloc_id: str) -> Path | None:
        """The entry, if it exists. It stays until `release`, also if it is made later."""
        async with self._changing:
            return await in_thread(self._use, key, alloc_id)

    def _use(self, key: str, alloc_id: str) -> Path | None:
        self._directory.mkdir(0o700, exist_ok=True)  # path: the agent's own
        with Folder.at(self._directory) as top, top.make("users", 0o700) as users:
            keys = {key, *_read(users, alloc_id).split()}
            users.write(alloc_id, " ".join(sorted(keys)).encode(), 0o600)
        entry = self._directory / "entries" / key
        try:
            os.utime(entry)  # path: the agent's own
        except FileNotFoundError:
            return None
        return entry / "data"

    async def get(self, key: str, alloc_id: str, make: Callable[[Path], Awaitable[None]]) -> Path:
        """Like `use`. If there is none, one caller makes it: `make` creates `data` in the folder that it is given."""
        async with self._locks.setdefault(key, asyncio.Lock()):
            if (entry := await self.use(key, alloc_id)) is not None:
                return entry
            await self._trim()
            staging = await in_thread(self._stage, key)
            try:
                await make(staging)
                await in_thread(_keep_only_data, staging)
                await self._flusher.flush(self._directory)
                await in_thread(self._publish, key)
            finally:
                await in_thread(self._remove, "staging", [key])
            await self._trim()
            return self._directory / "entries" / key / "data"

    async def release(self, alloc_id: str) -> None:
        await in_thread(self._remove, "users", [alloc_id])

    def _stage(self, key: str) -> Path:
        self._remove("staging", [key])
        with Folder.at(self._directory) as top, top.reach(("staging", key), make=0o700):
            return self._directory / "staging" / key

    def _publish(self, key: str) -> None:
        with Folder.at(self._directory) as top, top.make("entries", 0o700):
            os.rename(f"staging/{key}", f"entries/{key}", src_dir_fd=top.fd, dst_dir_fd=top.fd)

    def _remove(self, part: str, names: Iterable[str]) -> None:
        with suppress(FileNotFoundError), Folder.at(self._directory) as top, top.folder(part) as folder:
            for name in names:
                with suppress(FileNotFoundError):
                    folder.remove(name)

    async def _trim(self) -> None:
        async with self._changing:
            await in_thread(self._evict)

    def _evict(self) -> None:
        with (
            Folder.at(self._directory) as top,
            top.make("users", 0o700) as users,
            top.make("entries", 0o700) as entries,
            top.make("staging", 0o700) as staging,
        ):
            self._remove("users", [alloc_id for alloc_id in users.names() if not self._holds(alloc_id)])
            in_use = {key for alloc_id in users.names() for key in _read(users, alloc_id).split()}
            # what an agent that was killed has left
            self._remove("staging", [key for key in staging.names() if key not in self._locks])
            sizes = {key: _size_of(entries, key) for key in entries.names()}
            for key in sorted(sizes.keys() - in_use, key=lambda key: entries.look(key).st_mtime_ns):
                disk = shutil.disk_usage(self._directory)
                if sum(sizes.values()) <= self._limit_bytes and disk.used < _DISK_FULL * disk.total:
                    return
                # a removal that is cut off must not leave half an entry
                os.rename(key, f"{key}.old", src_dir_fd=entries.fd, dst_dir_fd=staging.fd)
                staging.remove(f"{key}.old")
                del sizes[key]


def _read(folder: Folder, name: str) -> str:
    try:
        with open(folder.file(name), encoding="ascii") as file:
            return file.read()
    except FileNotFoundError:
        return ""


def _size_of(entries: Folder, key: str) -> int:
    with entries.folder(key) as entry:
        return int(_read(entry, "size") or 0)


def _keep_only_data(staging: Path) -> None:
    with Folder.at(staging) as folder:
        for name in set(folder.names()) - {"data"}:
            folder.remove(name)
        folder.write("size", str(_bytes_below(folder.fd)).encode(), 0o600)


def _bytes_below(descriptor: int) -> int:
    total_bytes = 0
    try:
        for _, folders, files, parent in os.fwalk(dir_fd=descriptor):
            total_bytes += sum(os.lstat(name, dir_fd=parent).st_blocks * 512 for name in (*folders, *files))
    except RecursionError:
        raise OSError("it has too many levels of directories") from None
    return total_bytes
