"""Carries out what the records of this node's dynamic volumes say, and reports what came of it.

Theory: each volume has a task, which compares the record with the last outcome. It carries out a new revision, repeats
one that failed, and reports until the record agrees. An agent begins without outcomes, so each volume is made again
before a task gets it: after a reboot its plugin may have to mount it. That needs no server, because the local state has
the records. A volume whose record has vanished is forgotten, and its data stays. Volumes are known by their
`storage_id`, because the switch of a move or restore gives a directory another id and name.
"""

from __future__ import annotations

import asyncio
import logging
import os
import sqlite3
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.api.volume_data import NODE_ADD_VOLUME, AnonymousVolumeRequest
from daemon.api.volumes import NODE_REPORT_VOLUME, VolumeReportRequest
from daemon.model.alloc import Allocation
from daemon.model.errors import Conflict, EncampError, PermissionDenied, Unavailable
from daemon.model.job import TaskGroup
from daemon.model.node import HostVolume, Node
from daemon.model.volume import (
    DELETING,
    READY,
    DynamicVolume,
    Step,
    VolumeOutcome,
    anonymous_name,
    requests_of,
    settled,
    source_of,
)
from daemon.node.store import NodeStore
from daemon.node.volumes.plugins import VolumePlugins, VolumeProblem
from daemon.node.volumes.site import Site
from daemon.rpc.timeouts import NODE_REPORT_CALL_S
from plugins.driver import DriverError

if TYPE_CHECKING:
    from daemon.node.volumes.steps import Steps

log = logging.getLogger("encamp.volumes")

#: until what has failed is tried again, and until a report is repeated.
RETRY_S = 30.0
_REPORT_S = 2.0


@dataclass(slots=True)
class _Volume:
    record: DynamicVolume
    #: where this node has made it, which the record may not say yet.
    path: str = ""
    is_listed: bool = True
    outcome: VolumeOutcome | None = None
    changed: Signal = field(default_factory=Signal)
    tried: asyncio.Event = field(default_factory=asyncio.Event)
    #: held during an import.
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    exports: int = 0
    #: the operation and the step that `work` performs.
    doing: tuple[str, Step | None] = ("", None)
    work: Scope | None = None
    steps: Steps | None = None

    def usable_path(self) -> str:
        """Raises: Conflict."""
        if self.outcome is None or not self.outcome.host_path or self.record.state == DELETING:
            why = (self.outcome and self.outcome.error) or "it was deleted"
        elif self.lock.locked():
            why = "an import is in progress"
        else:
            return self.outcome.host_path
        raise Conflict(f"host volume {self.record.name!r} cannot be used: {why}")


class VolumeManager:
    """Owned by the node agent."""

    def __init__(self, site: Site, store: NodeStore, plugins: VolumePlugins) -> None:
        self._site = site
        self._identity = site.identity
        self._server = site.server
        self._store = store
        self._plugins = plugins
        self._attributes: dict[str, str] = {}
        #: the anonymous volumes that are being registered.
        self._adding: set[str] = set()
        self._volumes: dict[str, _Volume] = {}
        self._scope = Scope("volumes")

    async def start(self) -> None:
        """Find the plugins, and begin to make the volumes of the local state again."""
        self._attributes = await self._plugins.find()
        self.heard(await self._store.load_volumes())

    def advertise(self, node: Node) -> Node:
        """The node's record, with its plugins."""
        return replace(node, attributes=node.attributes | self._attributes)

    def paths(self) -> dict[str, bool]:
        """The directories of the volumes, and whether each should exist by now and may be written."""
        kept = (
            each
            for each in self._volumes.values()
            if each.record.state != DELETING and not each.record.copy_of
        )
        return {
            each.path: each.tried.is_set() and any("writer" in mode for mode, _ in each.record.capabilities)
            for each in kept
            if each.path
        }

    def heard(self, records: Collection[DynamicVolume]) -> None:
        """Receive the complete list of the volumes of the node."""
        listed = {record.storage_id: record for record in records}
        for volume_id, volume in self._volumes.items():
            record = listed.pop(volume_id, None)
            if record != volume.record or not volume.is_listed:
                volume.record, volume.is_listed = record or volume.record, record is not None
                volume.changed.notify()
        for record in listed.values():
            self._volumes[record.storage_id] = _Volume(record, record.host_path)
            self._scope.keep("volume", partial(self._follow, self._volumes[record.storage_id]), record.id)

    async def of(self, alloc: Allocation, group: TaskGroup) -> dict[str, HostVolume]:
        """The dynamic volumes that an allocation asks for, by name, as soon as they are made. Raises: DriverError."""
        found = {}
        for volume in [
            each for each in self._volumes.values() if each.is_listed and asks_for(alloc, group, each.record)
        ]:
            await volume.tried.wait()
            async with volume.lock:
                pass
            try:
                found[volume.record.name] = HostVolume(name=volume.record.name, path=volume.usable_path())
            except Conflict as error:
                raise DriverError(error.message, recoverable=True) from None
        return found

    async def path(self, storage_id: str) -> str:
        """The directory of a volume. Raises: Unavailable, Conflict."""
        if (volume := self._volumes.get(storage_id)) is None:
            raise Unavailable("the node has not heard of this volume yet; try again", retry_after_s=1)
        await volume.tried.wait()
        return volume.usable_path()

    @asynccontextmanager
    async def unused(self, storage_id: str) -> AsyncIterator[str]:
        """Like `path`, for a volume without users. Tasks that come meanwhile wait for the end of the block."""
        path, volume = await self.path(storage_id), self._volumes[storage_id]
        if volume.record.step or volume.record.copy_of or self._site.users(volume.record):
            raise Conflict(f'volume "{volume.record.name}" is in use; `encamp volume status` shows by what')
        async with volume.lock:
            yield path

    @asynccontextmanager
    async def kept(self, storage_id: str) -> AsyncIterator[str]:
        """Like `path`. The volume is not deleted before the end of the block."""
        path, volume = await self.path(storage_id), self._volumes[storage_id]
        volume.exports += 1
        try:
            yield path
        finally:
            volume.exports -= 1

    async def anonymous_path(self, alloc: Allocation) -> str:
        """Where a group that has no such volume yet keeps its anonymous volumes. Raises: OSError."""
        seed = f"{self._identity.node_id} {alloc.namespace} {anonymous_name(alloc.job_id, alloc.task_group)}"
        return await asyncio.to_thread(self._plugins.anonymous_path, seed)

    def add_anonymous(self, alloc: Allocation) -> None:
        """Register that directory in the background, if it exists. The task may end before a server answers."""
        key = alloc.namespace, anonymous_name(alloc.job_id, alloc.task_group), alloc.node_id
        if all(each.record.key != key for each in self._volumes.values()):
            self._scope.spawn(self._add_anonymous(alloc), f"anonymous volumes of {alloc.id}")

    async def _add_anonymous(self, alloc: Allocation) -> None:
        path, me = await self.anonymous_path(alloc), self._identity
        if not await asyncio.to_thread(os.path.isdir, path) or path in self._adding:
            return
        request = AnonymousVolumeRequest(
            node_id=me.node_id, secret_id=me.secret_id, alloc_id=alloc.id, directory=os.path.basename(path)
        )
        self._adding.add(path)
        while path in self._adding:
            try:
                with suppress(
                    PermissionDenied
                ):  # the job was purged; its next allocation here finds the directory
                    await self._server.call(NODE_ADD_VOLUME, request, timeout_s=NODE_REPORT_CALL_S)
                self._adding.remove(path)
            except EncampError as error:
                log.debug("the anonymous volumes of %s are registered later: %s", alloc.id, error)
                await asyncio.sleep(_REPORT_S)

    async def _steer(self, volume: _Volume) -> None:
        """Cancel the work of a step that is over, and begin that of the current one."""
        record = volume.record
        operation_id = record.operation.id if record.operation and record.step and volume.is_listed else ""
        is_prepared = volume.outcome is not None and (record.state == READY or not record.copy_of)
        step = record.step_to_perform if operation_id and is_prepared else None
        if (operation_id, step) == volume.doing:
            return
        if volume.work is not None:
            await volume.work.close()
        if operation_id != volume.doing[0]:
            volume.steps = None
        volume.doing, volume.work = (operation_id, step), None
        if step is not None:
            from daemon.node.volumes.steps import Steps

            volume.steps, volume.work = (
                volume.steps or Steps(self._site, record),
                Scope(f"volume {record.name}"),
            )
            volume.work.keep(
                "volume operation", partial(volume.steps.perform, step, volume.usable_path), record.id
            )

    async def _follow(self, volume: _Volume) -> None:
        now_s, retry_at_s = asyncio.get_running_loop().time, 0.0
        while volume.is_listed:
            seen, outcome = volume.changed.value, volume.outcome
            await self._steer(volume)
            if (
                outcome is None
                or outcome.revision != volume.record.revision
                or (outcome.error and now_s() >= retry_at_s)
            ):
                outcome = volume.outcome = await self._carry_out(volume)
                retry_at_s = now_s() + RETRY_S
                volume.tried.set()
                await self._steer(volume)
            if settled(volume.record, outcome) != volume.record:
                await self._report(volume.record.id, outcome)
                await volume.changed.wait_past(seen, _REPORT_S)
            else:
                await volume.changed.wait_past(seen, RETRY_S if outcome.error else None)
        del self._volumes[volume.record.storage_id]
        volume.tried.set()
        await self._steer(volume)
        await self._remember(volume.record.storage_id, None)

    async def _carry_out(self, volume: _Volume) -> VolumeOutcome:
        record = replace(volume.record, host_path=volume.path)
        outcome = VolumeOutcome(revision=record.revision)
        try:
            if volume.lock.locked():
                raise VolumeProblem("an import is in progress")
            if record.state != DELETING:
                path, size = await self._plugins.create(record)
                if record.copy_of and any(
                    each.path == path and each is not volume for each in self._volumes.values()
                ):
                    raise VolumeProblem(
                        f"plugin {record.plugin_id} returned {path}, which another volume has"
                    )
                volume.path, outcome = path, replace(outcome, host_path=path, capacity_bytes=size)
            elif volume.exports:
                raise VolumeProblem("an export is in progress")
            elif users := self._site.users(record):
                # the servers do not know of one whose job was purged, or that they took for lost
                raise VolumeProblem(f"allocation {users[0].placed.alloc.id[:8]} has not terminated yet")
            else:
                await self._remember(record.storage_id, record)
                await self._plugins.delete(record)
        except (VolumeProblem, OSError) as error:
            outcome = replace(outcome, error=str(error))
            if outcome != volume.outcome:
                log.warning("volume %s (%s): %s", record.name, record.id, error)
            return outcome
        await self._remember(record.storage_id, settled(record, outcome))
        return outcome

    async def _remember(self, volume_id: str, record: DynamicVolume | None) -> None:
        try:
            # the next agent must know its allocations before it continues an operation
            await self._store.put_volume(volume_id, record and replace(record, operation=None))
        except (sqlite3.Error, Unavailable) as error:
            log.warning(
                "volume %s is not stored yet: %s",
                volume_id,
                error,
            )

    async def _report(self, volume_id: str, outcome: VolumeOutcome) -> None:
        request = VolumeReportRequest(
            node_id=self._identity.node_id, secret_id=self._identity.secret_id, id=volume_id, outcome=outcome
        )
        try:
            await self._server.call(NODE_REPORT_VOLUME, request, timeout_s=NODE_REPORT_CALL_S)
        except EncampError as error:
            log.debug("volume %s is reported again: %s", volume_id, error)

    async def close(self) -> None:
        """End what is in progress; the next agent repeats it. Idempotent."""
        await self._scope.close()
        for volume in self._volumes.values():
            if volume.work is not None:
                await volume.work.close()


def asks_for(alloc: Allocation, group: TaskGroup, volume: DynamicVolume) -> bool:
    """Whether an allocation of this node means that volume."""
    is_csi = volume.name in alloc.allocated_resources.shared.csi_volumes
    names = (
        source_of(each, alloc.index)
        for each in requests_of(alloc.job_id, group)
        if not (is_csi and each.type == "csi")
    )
    return alloc.namespace == volume.namespace and volume.name in names
