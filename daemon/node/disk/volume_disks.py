"""Tells the servers which volumes cannot be written, because their disk is full, read-only or gone."""

import asyncio
from collections.abc import Callable, Mapping

from msgspec.structs import replace

from daemon.api.diagnosis import Disk
from daemon.model.node import VOLUME_PROBLEM, Node
from daemon.node.disk.probe import DiskProbe
from daemon.node.disk.space import FULL_BYTES

#: the first measurement waits for the volumes to be made again, but must precede the end of their alerts.
_FIRST_S, _CHECK_S = 1.0, 10.0
#: bounds the node's record.
_PROBLEMS_MAX = 200


class VolumeDisks:
    """Owned by the node agent."""

    def __init__(
        self, probe: DiskProbe, paths: Callable[[], Mapping[str, bool]], on_change: Callable[[], None]
    ) -> None:
        """`paths`: the directories of the volumes, and whether tasks may write to each."""
        self._probe = probe
        self._paths = paths
        self._on_change = on_change
        self._attributes: dict[str, str] = {}
        #: the last measurement.
        self.disks: tuple[Disk, ...] = ()

    async def run(self) -> None:
        """Measure for ever. A node without volumes starts no thread."""
        await asyncio.sleep(_FIRST_S)
        while True:
            paths = self._paths()
            self.disks = await self._probe.measure(paths, _CHECK_S) if paths or self.disks else ()
            attributes = self._problem_attributes(paths)
            if attributes != self._attributes:
                self._attributes = attributes
                self._on_change()
            await asyncio.sleep(_CHECK_S)

    def _problem_attributes(self, is_writable: Mapping[str, bool]) -> dict[str, str]:
        """A node attribute for each writable volume whose disk has a problem. `is_writable`: by directory."""
        problems = []
        for disk in self.disks:
            if problem := _problem(disk):
                affected = [path for path in (disk.path, *disk.others) if is_writable.get(path)]
                problems += [(VOLUME_PROBLEM + path, problem) for path in affected]
        return dict(problems[:_PROBLEMS_MAX])

    def advertise(self, node: Node) -> Node:
        return replace(node, attributes=node.attributes | self._attributes) if self._attributes else node


def _problem(disk: Disk) -> str:
    if disk.problem:
        return disk.problem
    if disk.free_bytes < min(FULL_BYTES, disk.total_bytes / 50):
        return "its disk is full"
    return "its disk has no free inodes" if disk.total_inodes and not disk.free_inodes else ""
