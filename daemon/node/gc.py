"""Decides which ended allocations are removed from the node's disk. Pure.

Theory: an ended allocation keeps its directory, so that people can read its files, until the node needs the space: the
disk or its inodes are too full, or there are more allocations than the limit. The oldest are removed first. The last
failed ones of each group stay longest, because people will ask about them. At most half of the limit is used for them,
so that there is room for others, and they stay only while the disk has space. A collection by command removes them too.
"""

from collections import Counter
from collections.abc import Iterable

import msgspec

from daemon.config.settings import ClientSettings

#: failed allocations that are kept for each group while the disk has space, so that people can see why they failed.
KEEP_FAILED = 2
#: above the threshold, the archive of logs takes at most a tenth of what is still free.
_FREE_PER_ARCHIVED_BYTE = 10
_LOW_SHARE = 0.05
_LOW_MAX_BYTES = 1 << 30


class Ended(msgspec.Struct, frozen=True, kw_only=True):
    """An ended allocation whose directory still exists."""

    alloc_id: str
    #: namespace, job (for a child of a periodic or parameterized job: its parent), group.
    group: tuple[str, str, str]
    failed: bool
    done_at_ns: int


class DiskUse(msgspec.Struct, frozen=True, kw_only=True):
    """Usage of the file system that contains the allocations."""

    disk_percent: float = 0.0
    inode_percent: float = 0.0
    free_bytes: int = 0
    total_bytes: int = 0

    @property
    def is_low(self) -> bool:
        """Whether the disk is nearly full."""
        return self.free_bytes < min(self.total_bytes * _LOW_SHARE, _LOW_MAX_BYTES)


def reason(use: DiskUse, limits: ClientSettings) -> str:
    """Why an allocation must be removed now, as a message. "" when none must."""
    if use.disk_percent > limits.gc_disk_usage_threshold:
        return (
            f"{use.disk_percent:.0f}% of the disk is used, the limit is {limits.gc_disk_usage_threshold:g}%"
        )
    if use.inode_percent > limits.gc_inode_usage_threshold:
        return f"{use.inode_percent:.0f}% of the inodes are used, the limit is {limits.gc_inode_usage_threshold:g}%"
    return ""


def must_give_up_logs(use: DiskUse, limits: ClientSettings, archive_bytes: int) -> bool:
    """A small archive stays on a disk that other data keeps above the threshold, since its deletion would not help."""
    if use.inode_percent > limits.gc_inode_usage_threshold:
        return True
    if use.disk_percent <= limits.gc_disk_usage_threshold:
        return False
    return archive_bytes * _FREE_PER_ARCHIVED_BYTE > use.free_bytes


def collectable(ended: Iterable[Ended], limits: ClientSettings) -> tuple[list[Ended], list[Ended]]:
    """Two lists, both oldest first: the allocations that may be removed, and the last failed ones of each group, which
    are removed only when the disk is full."""
    most = max(1, limits.gc_max_allocs // 2)
    newest_first = sorted(ended, key=lambda one: (one.done_at_ns, one.alloc_id), reverse=True)
    of_group: Counter[tuple[str, str, str]] = Counter()
    going: list[Ended] = []
    kept: list[Ended] = []
    for one in newest_first:
        if one.failed and of_group[one.group] < KEEP_FAILED and len(kept) < most:
            of_group[one.group] += 1
            kept.append(one)
        else:
            going.append(one)
    return going[::-1], kept[::-1]
