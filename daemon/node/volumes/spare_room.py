"""Checks that a copy, such as that of a rehearsal, leaves room for the real data on the same disk."""

import os
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from daemon.model.errors import Conflict
from plugins.sizes import size

#: a tenth of the disk stays free, but no more than this.
_SPARE_BYTES_MAX = 20 << 30


def spare_bytes(disk: os.statvfs_result) -> int:
    return min(disk.f_blocks * disk.f_frsize // 10, _SPARE_BYTES_MAX)


def room_bytes(path: Path) -> int:
    """How much a copy may take below a directory, which need not exist yet. Blocking. Raises: OSError."""
    disk = os.statvfs(next(each for each in (path, *path.parents) if each.exists()))
    return max(0, disk.f_bavail * disk.f_frsize - spare_bytes(disk))


def require_spare_room(needs: Mapping[str, tuple[int, int]]) -> None:
    """`needs`: bytes and files by directory. Blocking. Raises: Conflict, OSError."""
    needed_by_device: Counter[int] = Counter()
    for path, (size_bytes, file_count) in needs.items():
        disk = os.statvfs(path)
        device = os.stat(path).st_dev
        needed_by_device[device] += size_bytes + file_count * disk.f_frsize
        free = disk.f_bavail * disk.f_frsize
        spare = spare_bytes(disk)
        if needed_by_device[device] + spare > free:
            raise Conflict(
                f"the copy needs up to {size(needed_by_device[device])} and must leave {size(spare)}, but "
                f"{os.path.dirname(path)} has {size(free)} free; free some space, or use -node"
            )
