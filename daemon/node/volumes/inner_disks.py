"""Remembers the disks that are mounted inside registered directories, where services write. Blocking.

The identity of a volume is that of its top directory. It stays the same when such a disk is missing, so a service would
write to the bare mount point, and backups would lack its data.
"""

import os
import threading
from collections.abc import Collection
from pathlib import Path, PurePosixPath

import msgspec

from daemon.model.storage.directories import STABLE_FILE_SYSTEMS
from plugins.mounts import mounts_below
from plugins.private import replace_private_file

#: other kinds, such as tmpfs and FUSE, come and go with the programs that mount them.
_DISK_TYPES = (*STABLE_FILE_SYSTEMS, "nfs", "nfs4", "cifs", "vfat", "exfat", "ntfs3")


def inner_disks(directory: str, written: Collection[str]) -> list[str]:
    """The subpaths at which a disk is mounted above, at or below a written subpath; "" stands for all."""
    root = Path(os.path.realpath(directory))
    mounted = {mount.relative_to(root) for mount in mounts_below(root, _DISK_TYPES) if mount != root}
    return sorted(
        str(disk)
        for disk in mounted
        if any(disk.is_relative_to(path) or PurePosixPath(path).is_relative_to(disk) for path in written)
    )


class InnerDisks:
    """Owned by the node's volume manager."""

    def __init__(self, memory: Path) -> None:
        self._memory = memory
        self._lock = threading.Lock()
        #: subpaths by storage id.
        self._known: dict[str, list[str]] | None = None

    def missing(self, storage_id: str, directory: str, written: Collection[str]) -> str:
        """Note the disks that are there now. Returns the mount point of one that is gone, or "". Raises: OSError."""
        present = inner_disks(directory, written) if written else []
        with self._lock:
            known = self._load().get(storage_id, [])
            self._store(storage_id, sorted({*known, *present}))
        mount_points = (os.path.join(directory, subpath) for subpath in known)
        return next((path for path in mount_points if not _is_mounted(path)), "")

    def forget(self, storage_id: str) -> None:
        """Raises: OSError."""
        with self._lock:
            self._store(storage_id, [])

    def _load(self) -> dict[str, list[str]]:
        if self._known is None:
            try:
                data = self._memory.read_bytes()  # path: in the agent's private state
                self._known = msgspec.json.decode(data, type=dict[str, list[str]])
            except FileNotFoundError, msgspec.DecodeError:
                self._known = {}
        return self._known

    def _store(self, storage_id: str, subpaths: list[str]) -> None:
        if self._load().get(storage_id, []) == subpaths:
            return
        known = {key: paths for key, paths in (self._load() | {storage_id: subpaths}).items() if paths}
        replace_private_file(self._memory, msgspec.json.encode(known), sync=True)
        self._known = known


def _is_mounted(path: str) -> bool:
    """By the kernel's list, because `ismount` misses a bind mount from the same disk, and hangs on a dead share."""
    return Path(os.path.realpath(path)) in mounts_below(Path(path))
