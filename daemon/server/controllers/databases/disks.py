"""What only nodes know about a database: whether its data can be replicated, and whose disk has room for it."""

import asyncio
from collections.abc import Sequence

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.errors import Conflict, EncampError, InvalidInput
from daemon.model.job import Job, TaskGroup
from daemon.model.storage.volume import MKDIR, DynamicVolume
from daemon.rpc.dispatch import Call
from daemon.server.controllers.databases.rules import (
    adopted_volumes,
    new_standbys,
    original_volume,
    standby_volume,
)
from daemon.server.routing.to_node import NodeRouter
from daemon.state.state import State
from plugins.sizes import size

_NODES_MAX = 10
_ANSWER_S = 20.0


class Disks:
    """Asks the nodes."""

    def __init__(self, state: State, to_node: NodeRouter) -> None:
        self._state = state
        self._to_node = to_node

    async def require_fit(self, job: Job) -> None:
        """For what this job adds to its stored version. Raises: InvalidInput."""
        await self._require_logged_tables(job)
        await self._require_room(job)

    async def _require_logged_tables(self, job: Job) -> None:
        """Patroni starts a server as a standby, which empties the others."""
        for group, volume in adopted_volumes(self._state, job):
            data = await self._measure(volume.node_id, volume.storage_id)
            if data is None:
                raise InvalidInput(
                    f'the data of "{group.name}" cannot be checked, because its node does not answer; '
                    "add `postgres` when that is back"
                )
            if data.has_unlogged_rows:
                raise InvalidInput(
                    f'"{group.name}" has rows in UNLOGGED tables, which `postgres` would lose. '
                    "In psql, `\\dt+` shows which they are; "
                    "keep each with `ALTER TABLE ... SET LOGGED`, or empty it with TRUNCATE"
                )

    async def _require_room(self, job: Job) -> None:
        for group, count in new_standbys(self._state, job):
            if all(volume.name != group.database_volume for volume in self._state.volumes.of_job(job)):
                continue
            planned: list[DynamicVolume] = []
            try:
                for _ in range(count):
                    planned.append(await self.standby_volume(job, group, planned))
            except Conflict as error:
                raise InvalidInput(f'"{group.name}" cannot get its standby: {error.message}') from None

    async def standby_volume(
        self, job: Job, group: TaskGroup, planned: Sequence[DynamicVolume] = ()
    ) -> DynamicVolume:
        """It has no id yet. A silent node counts as having room: a copy that fails harms nothing. Raises: Conflict."""
        original = original_volume(self._state, job, group)
        volume = standby_volume(self._state, job, group, original, planned)
        # only the plugin knows on which disk it makes a volume
        data = (
            await self._measure(original.node_id, original.storage_id) if volume.plugin_id == MKDIR else None
        )
        unfit: dict[str, str] = {}
        while data is not None and len(unfit) < _NODES_MAX:
            disk = await self._measure(volume.node_id)
            if disk is None or disk.room_bytes >= data.used_bytes:
                break
            unfit[volume.node_id] = f"its disk lacks room for {size(data.used_bytes)}; free some space"
            volume = standby_volume(self._state, job, group, original, planned, unfit)
        return volume

    async def _measure(self, node_id: str, storage_id: str = "") -> api.VolumeMeasure | None:
        if (node := self._state.node(node_id)) is None:
            return None
        request = api.NodeVolumeRequest(id=node_id, storage_id=storage_id)
        try:
            async with asyncio.timeout(_ANSWER_S):
                call = Call(api.MEASURE_VOLUME, Caller(Role.LOCAL))
                return await self._to_node.ask(api.MEASURE_VOLUME, request, node, call)
        except EncampError, TimeoutError:
            return None
