"""Carries out what the records of this node's dynamic volumes say, and reports what came of it.

Theory: each volume has a task, which compares the record with the last outcome. It carries out a new revision, repeats
one that failed, and reports until the record agrees. An agent begins without outcomes, so each volume is made again
before a task gets it: after a reboot its plugin may have to mount it. That needs no server, because the local state has
the records. A volume whose record has vanished is forgotten, and its data stays.
"""

from __future__ import annotations

import asyncio
import logging
import sqlite3
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import partial

from msgspec.structs import replace

from daemon.aio.scope import Scope
from daemon.aio.signal import Signal
from daemon.api.volumes import NODE_REPORT_VOLUME, VolumeReportRequest
from daemon.model.alloc import Allocation
from daemon.model.errors import EncampError, Unavailable
from daemon.model.job import TaskGroup
from daemon.model.node import HostVolume, Node
from daemon.model.volume import DELETING, DynamicVolume, VolumeOutcome, plugin_attribute, settled, source_of
from daemon.node.identity import Identity
from daemon.node.ports import ServerPort
from daemon.node.store import NodeStore
from daemon.node.volumes.plugins import VolumePlugins, VolumeProblem
from daemon.rpc.timeouts import NODE_REPORT_CALL_S
from plugins.driver import DriverError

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


class VolumeManager:
    """Owned by the node agent."""

    def __init__(
        self,
        identity: Identity,
        server: ServerPort,
        store: NodeStore,
        plugins: VolumePlugins,
        user_of: Callable[[DynamicVolume], str],
    ) -> None:
        """`user_of`: an allocation of this node that has the volume and has not ended; "": none."""
        self._identity = identity
        self._server = server
        self._store = store
        self._plugins = plugins
        self._user_of = user_of
        self._versions: dict[str, str] = {}
        self._volumes: dict[str, _Volume] = {}
        self._scope = Scope("volumes")

    async def start(self) -> None:
        """Find the plugins, and begin to make the volumes of the local state again."""
        self._versions = await self._plugins.find()
        self.heard(await self._store.load_volumes())

    def advertise(self, node: Node) -> Node:
        """The node's record, with its plugins."""
        found = {plugin_attribute(name): version for name, version in self._versions.items()}
        return replace(node, attributes={**node.attributes, **found})

    def heard(self, records: Collection[DynamicVolume]) -> None:
        """Receive the complete list of the volumes of the node."""
        listed = {record.id: record for record in records}
        for volume_id, volume in self._volumes.items():
            record = listed.pop(volume_id, None)
            if record != volume.record or not volume.is_listed:
                volume.record, volume.is_listed = record or volume.record, record is not None
                volume.changed.notify()
        for record in listed.values():
            self._volumes[record.id] = _Volume(record, record.host_path)
            self._scope.keep("volume", partial(self._follow, self._volumes[record.id]), record.id)

    async def of(self, alloc: Allocation, group: TaskGroup) -> dict[str, HostVolume]:
        """The dynamic volumes that an allocation asks for, by name, as soon as they are made. Raises: DriverError."""
        found = {}
        for volume in [
            each for each in self._volumes.values() if each.is_listed and asks_for(alloc, group, each.record)
        ]:
            await volume.tried.wait()
            name = volume.record.name
            if volume.outcome is None or not volume.outcome.host_path or volume.record.state == DELETING:
                why = (volume.outcome and volume.outcome.error) or "it was deleted"
                raise DriverError(f"host volume {name!r} cannot be used: {why}", recoverable=True)
            found[name] = HostVolume(name=name, path=volume.outcome.host_path)
        return found

    async def _follow(self, volume: _Volume) -> None:
        now_s, retry_at_s = asyncio.get_running_loop().time, 0.0
        while volume.is_listed:
            seen, outcome = volume.changed.value, volume.outcome
            if (
                outcome is None
                or outcome.revision != volume.record.revision
                or (outcome.error and now_s() >= retry_at_s)
            ):
                outcome = volume.outcome = await self._carry_out(volume)
                retry_at_s = now_s() + RETRY_S
                volume.tried.set()
            if settled(volume.record, outcome) != volume.record:
                await self._report(volume.record.id, outcome)
                await volume.changed.wait_past(seen, _REPORT_S)
            else:
                await volume.changed.wait_past(seen, RETRY_S if outcome.error else None)
        del self._volumes[volume.record.id]
        volume.tried.set()
        await self._remember(volume.record.id, None)

    async def _carry_out(self, volume: _Volume) -> VolumeOutcome:
        record = replace(volume.record, host_path=volume.path)
        outcome = VolumeOutcome(revision=record.revision)
        try:
            if record.state != DELETING:
                volume.path, size = await self._plugins.create(record)
                outcome = replace(outcome, host_path=volume.path, capacity_bytes=size)
            elif user := self._user_of(record):
                # the servers do not know of one whose job was purged, or that they took for lost
                raise VolumeProblem(f"allocation {user[:8]} has not ended yet")
            else:
                await self._remember(record.id, record)
                await self._plugins.delete(record)
        except (VolumeProblem, OSError) as error:
            outcome = replace(outcome, error=str(error))
            if outcome != volume.outcome:
                log.warning("volume %s (%s): %s", record.name, record.id, error)
            return outcome
        await self._remember(record.id, settled(record, outcome))
        return outcome

    async def _remember(self, volume_id: str, record: DynamicVolume | None) -> None:
        try:
            await self._store.put_volume(volume_id, record)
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


def asks_for(alloc: Allocation, group: TaskGroup, volume: DynamicVolume) -> bool:
    """Whether an allocation of this node means that volume."""
    is_csi = volume.name in alloc.allocated_resources.shared.csi_volumes
    names = (
        source_of(each, alloc.index) for each in group.volumes.values() if not (is_csi and each.type == "csi")
    )
    return alloc.namespace == volume.namespace and volume.name in names
