"""The operations on allocations' directories that runners and the collector use. Blocking; run in a thread.

Theory: this class is an interface. The simulation replaces it with one that keeps the directories in memory.
"""

import os
from collections.abc import Sequence
from pathlib import Path

from daemon.api.disks import DiskPage, Position
from daemon.node.disk import prepare, transfer, usage
from daemon.node.disk.layout import AllocLayout
from daemon.node.disk.prepare import TaskDirs
from daemon.node.gc import DiskUse
from plugins import mounts
from plugins.alloc_user import DYNAMIC_UIDS
from plugins.disk_full import has_space
from plugins.folder import Folder
from plugins.supervisor.users import parse_ranges


class AllocDisk:
    """Operations on the disk, below the directory of all allocations."""

    def __init__(self, alloc_dir: Path, uids: str = DYNAMIC_UIDS, state_dir: Path | None = None) -> None:
        """`uids`: ranges from which allocations get users of their own. `state_dir`: where drivers write."""
        self._state_dir = state_dir
        self._uids = uids
        self._alloc_dir = alloc_dir

    def prepare(self, layout: AllocLayout, tasks: tuple[TaskDirs, ...]) -> None:
        """Create the directories that are missing. Raises OSError, or LookupError for an unknown user."""
        prepare.prepare(layout, tasks)

    def owner(self, layout: AllocLayout, user: str, *, is_isolated: bool) -> tuple[int, int]:
        """User and group as which a task runs. Raises OSError, LookupError, DriverError."""
        return prepare.owner(layout, user, parse_ranges(str(self._uids)), is_isolated=is_isolated)

    def move_sticky(self, source: AllocLayout, target: AllocLayout, tasks: tuple[str, ...]) -> None:
        """Move the data of the allocation that this one replaces. Raises OSError."""
        prepare.move_sticky(source, target, tasks)

    def read_page(self, layout: AllocLayout, tasks: tuple[str, ...], start: Position) -> DiskPage:
        """A part of the data that a replacement on another node takes over. Raises OSError."""
        return transfer.read_page(layout, tasks, start)

    def write_page(self, layout: AllocLayout, page: DiskPage) -> None:
        """Write such a part. Raises OSError, ValueError, DriverError."""
        transfer.write_page(layout, page, parse_ranges(str(self._uids)))

    def sync(self, directory: Path) -> None:
        """Wait until the directory's file system has everything on its disk. Raises OSError."""
        # a volume may also be a block device
        if directory.is_dir():  # path: the agent or the operator has chosen it
            with Folder.at(directory.resolve()) as folder:
                mounts.sync(folder)

    def tear_down(self, layout: AllocLayout) -> None:
        """Unmount everything. The files stay, so that people can read them. Raises OSError."""
        prepare.tear_down(layout)

    def remove(self, layout: AllocLayout) -> None:
        """Remove the whole directory. Raises OSError. Nothing outside the directory is ever touched."""
        prepare.remove(layout)

    def has_space(self) -> bool:
        """Whether there is room for the files that the start of a task needs."""
        return all(has_space(each) for each in (self._alloc_dir, self._state_dir) if each is not None)

    def lacking(self, size_bytes: int, *, is_suspect: bool) -> str:
        """A directory of the node in which so many bytes cannot be written; "": none.

        Only a write shows a quota, or the blocks that are reserved for root. So that an idle node writes nothing, it
        is tried only if the figures are low, or if the disk `is_suspect`.
        """
        for directory in filter(None, (self._alloc_dir, self._state_dir)):
            try:
                found = os.statvfs(directory)
            except OSError:
                continue  # whatever is wrong with it, more space would not help
            is_low = found.f_bavail * found.f_frsize < size_bytes or found.f_favail == 0 < found.f_files
            if (is_low or is_suspect) and not has_space(directory, size_bytes):
                return str(directory)
        return ""

    def lacks_inodes(self, directory: str) -> bool:
        """Whether that, and not its space, is why the directory is `lacking`."""
        try:
            found = os.statvfs(directory)
        except OSError:
            return False
        return found.f_favail == 0 < found.f_files

    def use(self) -> DiskUse:
        """How full the file system is."""
        found = os.statvfs(self._alloc_dir)
        blocks, inodes = found.f_blocks - found.f_bfree + found.f_bavail, found.f_files
        return DiskUse(
            disk_percent=100 * (1 - found.f_bavail / blocks) if blocks else 0.0,
            inode_percent=100 * (1 - found.f_favail / inodes) if inodes else 0.0,
            free_bytes=found.f_bavail * found.f_frsize,
            total_bytes=blocks * found.f_frsize,
        )

    def used_bytes(self, layouts: Sequence[AllocLayout]) -> list[int]:
        """What each of these allocations holds of it."""
        return usage.used_bytes(layouts)
