"""The contents of host volumes and of their backups, and the steps that copy them. The contents are numbered rows."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections import defaultdict
from typing import NamedTuple
from unittest.mock import patch

from msgspec.structs import replace

from daemon.model.errors import Conflict
from daemon.model.volume import Step
from daemon.node.volumes.steps import Steps
from tests.sim.process import CURRENT

#: a stop and the step that needs it are at most this far apart.
_NEAR_S = 8.0


class Access(NamedTuple):
    """A step of a backup, move or restore has ended."""

    time_s: float
    volume: str
    operation: str


class VolumeData:
    def __init__(self, world):
        self._world = world
        #: path -> rows. No two machines have the same path.
        self.directories = defaultdict(tuple)
        #: volume -> the rows of each snapshot, the oldest first.
        self.snapshots = defaultdict(list)
        #: the share of steps that fail.
        self.failure_rate = 0.0
        self._accesses = []

    def newest_snapshot(self, volume):
        snapshots = self.snapshots[volume]
        return snapshots[-1] if snapshots else ()

    def operations_around(self, time_s, volumes):
        """The kinds of operations that worked on one of the volumes at about that time."""
        near = [access for access in self._accesses if abs(access.time_s - time_s) < _NEAR_S]
        return {access.operation for access in near if access.volume in volumes}

    def last_used_s(self, volumes):
        return max(access.time_s for access in self._accesses if access.volume in volumes)

    async def perform(self, steps, step, path):
        """A step reads at its beginning, and writes at its end."""
        process = CURRENT.get()
        volume = steps._record.copy_of or steps._record.name
        before = self.directories.copy()
        await asyncio.sleep(process.random.uniform(0.5, 2.0))
        self._accesses.append(Access(self._world.loop.time(), volume, steps._operation.kind))
        if process.random.random() < self.failure_rate:
            raise Conflict("the disk is full")
        if step in (Step.COPY, Step.SYNC):
            self.directories[path] = before[self._source_path(volume, steps._operation)]
        elif step in (Step.BACKUP, Step.OFFLINE_BACKUP):
            self.snapshots[volume].append(before[path])
        elif step == Step.RESTORE:
            if not self.snapshots[volume]:
                raise Conflict("the repository has no snapshots")
            self.directories[path] = self.newest_snapshot(volume)
        elif step == Step.PRUNE:
            listed = {f"{len(self.snapshots[volume]):08x}": process.machine.wall_ns()}
            steps._report = replace(steps._report, snapshots=listed)
        self._world.note(process.name, "has performed the step", step, "of", volume)
        self._world.saw(f"the step {step}")

    def _source_path(self, volume, operation):
        for record in self._world.checkers.newest_state.volumes.in_operation(operation.id):
            if record.name == volume:
                return record.host_path
        raise Conflict("the source is unreachable")


@contextlib.contextmanager
def volumes_in_memory(data):
    """Replaces `Steps._work`, which needs real files and restic, and lets agents find the directories."""
    is_real_directory = os.path.isdir

    async def work(steps, step, path, grant):
        await data.perform(steps, step, path)

    def is_directory(path):
        return path in data.directories or is_real_directory(path)

    with patch.object(Steps, "_work", work), patch.object(os.path, "isdir", is_directory):
        yield
