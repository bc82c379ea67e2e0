"""The contents of host volumes and of their backups, and the steps that copy them. The contents are numbered rows."""

import asyncio
import contextlib
import os
import zlib
from collections import defaultdict
from functools import partial
from types import SimpleNamespace
from typing import NamedTuple
from unittest.mock import patch

from daemon.model.errors import Conflict
from daemon.model.storage.directories import Directory
from daemon.model.storage.snapshots import Snapshot
from daemon.node.volumes import backups
from daemon.node.volumes.steps import Steps
from daemon.restic.client import ResticError
from tests.sim.process import CURRENT
from tests.support.idle_storage import idle_storage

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
        #: volume -> what restic lists. The id of a snapshot ends with its position in `snapshots`.
        self.listed = defaultdict(list)
        #: the paths that restores have filled.
        self.restored = set()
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

    async def take_time(self):
        process = CURRENT.get()
        await asyncio.sleep(process.random.uniform(0.5, 2.0))
        if process.random.random() < self.failure_rate:
            raise ResticError("the disk is full")

    def note_step(self, record, step):
        volume = record.copy_of or record.name
        self._accesses.append(Access(self._world.loop.time(), volume, record.operation.kind))
        self._world.note("the step", step, "of", volume, "has ended")
        self._world.saw(f"the step {step}")

    async def copy(self, record, path):
        """It reads at its beginning, and writes at its end."""
        before = self.directories.copy()
        await self.take_time()
        self.directories[path] = before[self._source_path(record.copy_of, record.operation)]

    def volume_of(self, location):
        rows = self._world.checkers.newest_state.volumes.repositories.values()
        return next(row.volume_name for row in rows if location.endswith(row.folder))

    def look_at(self, path):
        return Directory("memory", is_empty=not self.directories[path])

    def _source_path(self, volume, operation):
        for record in self._world.checkers.newest_state.volumes.in_operation(operation.id):
            if record.name == volume:
                return record.host_path
        raise Conflict("the source is unreachable")


class MemoryRestic:
    """As daemon.restic.client.Restic."""

    def __init__(self, data, access, cache):
        self._data = data
        self._volume = data.volume_of(access.location)
        self._listed = data.listed[self._volume]

    async def prepare(self, expected):
        await self._data.take_time()
        return False

    async def snapshots(self):
        return list(self._listed)

    async def with_sizes(self, snapshots, measured, stored):
        return snapshots

    async def upload(self, folder, parent, cluster, progress):
        await self._data.take_time()
        return "upload"

    async def back_up(self, folder, parent, tags, progress, stall_s=None):
        """Each volume is read at another moment."""
        await self._data.take_time()
        stored = self._data.snapshots[self._volume]
        stored.append(self._data.directories[folder])
        id_ = f"{zlib.crc32(self._volume.encode()) % 65536:04x}{len(stored) - 1:04x}"
        self._listed.append(Snapshot.tagged(id_, CURRENT.get().machine.wall_ns(), tags))
        return self._listed[-1]

    async def forget(self, snapshots):
        self._listed[:] = [each for each in self._listed if each.id not in snapshots]

    async def tags_of(self, snapshot_id):
        return []

    async def restore(self, snapshot, folder, progress, shared):
        await self._data.take_time()
        self._data.restored.add(folder)
        self._data.directories[folder] = self._data.snapshots[self._volume][int(snapshot[4:], 16)]

    async def _do_nothing(self, *_, **__):
        return None

    check = newest_of = forget_uploads = prune = restore_size = _do_nothing


@contextlib.contextmanager
def volumes_in_memory(data):
    """Replaces restic, the copying of a move, and what the steps do to real directories."""
    is_real_directory, real_work = os.path.isdir, Steps._work

    async def work(steps, step, grant):
        await real_work(steps, step, grant)
        data.note_step(steps._record, step)

    async def copy(steps, path, index, *, is_final):
        await data.copy(steps._record, path)

    def is_directory(path):
        return path in data.directories or is_real_directory(path)

    def unchanged(path, *_, **__):
        return path

    names = ("flush", "mark_for_reading", "require_room", "clear", "unwrap")
    directories = SimpleNamespace(look_at=data.look_at, **dict.fromkeys(names, unchanged))
    with (
        patch.multiple(Steps, _work=work, _copy=copy),
        patch.multiple(backups, Restic=partial(MemoryRestic, data), directories=directories),
        idle_storage(),
        patch.object(os.path, "isdir", is_directory),
    ):
        yield
