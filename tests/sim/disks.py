"""Disks in memory: the servers' log, the nodes' SQLite file and directories. They survive processes, not lies.

Theory: what a store has written is on the platter when its method returns, because production stores sync before they
return. A process that dies in the middle of a write leaves all of it or nothing (SQLite's and the snapshot files'
promise). A deliberate bug can make a store keep what it was given in a cache that dies with the machine.
"""

import asyncio
import errno
import sqlite3
import uuid
import weakref
from collections import deque

from daemon.api.diagnosis import Disk
from daemon.api.disks import DiskPage, DiskPiece, Position
from daemon.consensus.logstore import StoreFull
from daemon.consensus.memory_store import MemoryStore
from daemon.consensus.port import HardState
from daemon.model.errors import Unavailable
from daemon.model.storage.backup import RESTIC_ATTRIBUTE
from daemon.model.storage.volume import plugin_attribute
from daemon.node.disk.allocdisk import AllocDisk
from daemon.node.gc import DiskUse
from daemon.node.store import NodeStore, _Write


class SimLogStore(MemoryStore):
    """A server's log. One per machine, used by one process after the other."""

    def __init__(self, machine):
        super().__init__(str(uuid.UUID(int=machine.random.getrandbits(128), version=4)))
        self._machine = machine
        self.writes = 0
        self._synced = (0, HardState())

    def sync(self):
        """What was written so far survives a power cut."""
        self._synced = (self.last_index, self.hard_state)

    def power_cut(self):
        """What was not synced is gone."""
        last, self.hard_state = self._synced
        if last < self.last_index:
            del self._entries[max(0, last - self.first_index + 1) :]
            self.last_index = max(last, self.first_index - 1)

    def _check(self):
        if self._machine.disk_is_full:
            raise StoreFull(f"{self._machine.name}: no space is left on the disk of the log")

    def append(self, entries, hard_state=None, truncate_from=0, cluster_id=""):
        self._check()
        self._machine.world.on_append(self._machine, entries)
        super().append(entries, hard_state, truncate_from, cluster_id)
        self.writes += 1
        self.sync()
        self._machine.world.note(self._machine.name, "synced", self.last_index, self.hard_state.term)

    def write_snapshot(self, mark, pieces):
        self._check()
        super().write_snapshot(mark, pieces)

    def install(self, mark, hard_state=None):
        self._check()
        super().install(mark, hard_state)
        self.sync()


class SimNodeStore(NodeStore):
    """The production store over SQLite in memory; its writer's thread is the simulated disk."""

    def __init__(self, machine):
        super().__init__(None)
        self._machine = machine
        self._name = f"file:{machine.name}-{id(machine)}?mode=memory&cache=shared"
        # the database lives for as long as somebody is connected to it
        self._platter = self._file()
        self._connection = None
        self._batch = deque()

    def again(self):
        """For the next process: nothing that waited in the last one's memory."""
        super().__init__(None)
        self._connection = None
        self._batch = deque()
        return self

    def _file(self):
        connection = sqlite3.connect(self._name, uri=True, isolation_level=None, check_same_thread=False)
        # a killed process closes nothing, and Python 3.13 warns about a connection that is collected while open
        weakref.finalize(self, connection.close)
        return connection

    def open(self):
        self._connection = self._connect()

    async def _write(self, statements):
        loop = self._machine.world.loop
        if self._connection is None:
            raise Unavailable("the node's local state is closed")
        write = _Write(statements, loop.create_future(), loop)
        write.done.add_done_callback(lambda over: over.cancelled() or over.exception())
        self._batch.append(write)
        if len(self._batch) == 1:
            loop.run_in_executor(None, self._flush)
        await asyncio.shield(write.done)

    def _flush(self):
        batch, self._batch = list(self._batch), deque()
        if self._machine.disk_is_full:
            for write in batch:
                write.done.set_exception(sqlite3.OperationalError("database or disk is full"))
        else:
            self._commit(self._connection, batch)

    def close(self):
        if self._connection is not None:
            self._flush()
            self._connection.close()
            self._connection = None


class SimVolumes:
    """As daemon.node.volumes.plugins.VolumePlugins, with a plugin that is slow enough for faults to hit it."""

    def __init__(self, data):
        self._data = data
        self.made = set()

    async def find(self):
        return {plugin_attribute("mkdir"): "1", RESTIC_ATTRIBUTE: "true"}

    async def create(self, volume):
        self.made.add(volume.storage_id)
        self._data.directories.setdefault(f"/{volume.storage_id}", ())
        await asyncio.sleep(0.5)
        return f"/{volume.storage_id}", 0

    async def look_at(self, volume, path):
        return self._data.look_at(path)

    def journals(self):
        """No simulated volume is restored in place."""
        return []

    async def delete(self, volume):
        await asyncio.sleep(0.5)
        self.made.discard(volume.storage_id)
        self._data.directories.pop(f"/{volume.storage_id}", None)


#: the data of each allocation has so many pages.
PAGES = 40


class SimAllocDisk(AllocDisk):
    """Directories of allocations: their names, and what is done to them."""

    def __init__(self, machine):
        self._machine = machine
        self.directories = {}

    def prepare(self, layout, tasks):
        if self._machine.disk_is_full:
            raise OSError(errno.ENOSPC, "No space left on device", str(layout.root))
        self.directories[layout.root.name] = None

    def sync(self, directory):
        pass

    def move_sticky(self, source, target, tasks):
        pages = self.directories.get(source.root.name)
        if pages == list(range(PAGES)):
            self._machine.world.saw("data came from another node")
        elif pages:
            self._machine.world.violated(f"{target.root.name} starts on a part of its data: pages {pages}")

    def read_page(self, layout, tasks, start):
        following = Position(offset=start.offset + 1) if start.offset + 1 < PAGES else None
        return DiskPage(pieces=(DiskPiece(at=start, mode=0),), next=following)

    def write_page(self, layout, page):
        if self._machine.disk_is_full:
            raise OSError(errno.ENOSPC, "No space left on device", str(layout.root))
        self.directories.setdefault(layout.root.name, []).extend(each.at.offset for each in page.pieces)

    def owner(self, layout, user, *, is_isolated):
        return None

    def tear_down(self, layout):
        pass

    def remove(self, layout):
        self.directories.pop(layout.root.name, None)

    def has_space(self):
        return not self._machine.disk_is_full

    def lacks_inodes(self, directory):
        return False

    def lacking(self, size_bytes, *, is_suspect):
        return "/data" if self._machine.disk_is_full else ""

    def use(self):
        if self._machine.disk_is_full:
            return DiskUse(disk_percent=99.0, total_bytes=1 << 40)
        return DiskUse(disk_percent=20.0)

    def used_bytes(self, layouts):
        return [0] * len(layouts)


class SimDiskProbe:
    """All volumes of a machine share a second disk."""

    def __init__(self, machine):
        self._machine = machine

    def check_mounted(self, paths):
        if paths and not self._machine.volumes_are_mounted:
            raise OSError("the disk is not mounted")

    async def measure(self, paths, limit_s):
        if not paths:
            return ()
        first, *others = paths
        free_bytes = 0 if self._machine.volumes_are_full else 1 << 39
        return (Disk(path=first, others=tuple(others), free_bytes=free_bytes, total_bytes=1 << 40),)
