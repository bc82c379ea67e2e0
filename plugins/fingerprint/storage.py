"""Finds the disk space under the data directory, where the allocations are.

Theory: allocations can use the space that is free when the agent starts, not the size of the disk. A later
measurement does not include the space that allocations use, which the scheduler subtracts already. So it counts only
if it is much higher, as after somebody has cleaned up a full disk. The client settings `disk_total_mb` and
`disk_free_mb` override the measurement.

Not here: the data that allocations wrote before the agent started. The node adds it to the capacity.
"""

import os
from collections.abc import Callable
from pathlib import Path
from typing import ClassVar, Final

from plugins.fingerprint.base import Fingerprinter, NodeResources, ProbeContext, ProbeResult
from plugins.fingerprint.files import override, text_of

MIB: Final = 2**20
#: a smaller growth is not reported, because each change of a node is a write to the cluster's state.
_GROWTH_MIN: Final = 1.25
_ESCAPES: Final = {"\\040": " ", "\\011": "\t", "\\012": "\n", "\\134": "\\"}


class StorageProbe(Fingerprinter):
    """unique.storage.volume, .bytestotal, .bytesfree."""

    name: ClassVar[str] = "storage"
    period_s: ClassVar[float] = 60

    def __init__(self, statvfs: Callable[[Path], os.statvfs_result] = os.statvfs) -> None:
        self.statvfs = statvfs
        self._free = 0

    def probe(self, context: ProbeContext) -> ProbeResult:
        """Measure the file system of the data directory. Raises OSError."""
        found = self.statvfs(context.data_dir)
        total = override(context, "disk_total_mb") * MIB or found.f_blocks * found.f_frsize
        free = override(context, "disk_free_mb") * MIB or min(total, found.f_bavail * found.f_frsize)
        if context.overrides.get("disk_total_mb") and not context.overrides.get("disk_free_mb"):
            free = total  # an operator who sets the total means the space for allocations
        if free > self._free * _GROWTH_MIN:
            self._free = free
        attributes = {
            "unique.storage.volume": volume_of(
                str(context.data_dir.resolve()), text_of(context.proc / "self/mountinfo")
            ),
            "unique.storage.bytestotal": str(total),
            "unique.storage.bytesfree": str(self._free),
        }
        return ProbeResult(
            attributes={key: value for key, value in attributes.items() if value},
            resources=NodeResources(disk_mb=self._free // MIB),
        )


def volume_of(path: str, mountinfo: str) -> str:
    """The device of the mount that contains a path; "" when it is not known."""
    best, device = "", ""
    for line in mountinfo.splitlines():
        head, dash, tail = line.partition(" - ")
        fields, kinds = head.split(), tail.split()
        if not dash or len(fields) < 5 or len(kinds) < 2:
            continue
        point = fields[4]
        for escape, plain in _ESCAPES.items():
            point = point.replace(escape, plain)
        inside = path == point or path.startswith(point.rstrip("/") + "/")
        if inside and len(point) >= len(best):
            best, device = point, kinds[1]
    return device
