"""Machine.*: the plan and the last steps of `cluster remove`."""

import hmac
import logging

from daemon.api import catalog as api
from daemon.api.access import Role
from daemon.model.errors import Conflict
from daemon.model.node import RemovedNode
from daemon.model.security.join_token import hash_secret
from daemon.model.storage.volume import DynamicVolume
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.autopilot.controller import remove_server
from daemon.server.controllers.databases.rules import require_replaceable
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.server.endpoints.machines.servers import ServerEndpoints
from daemon.server.nodes import evals
from daemon.state.commands import NodePurge, VolumesForget
lazy from daemon.server.cluster import removal

log = logging.getLogger("encamp.server")


class RemovalEndpoints(Endpoints):
    """The command drains a machine between the two calls."""

    def __init__(self, parts: Parts, servers: ServerEndpoints) -> None:
        super().__init__(parts)
        self._servers = servers

    def _plan(self, text: str) -> api.RemovalPlan:
        state = self._context.state
        servers = self._servers.seen()
        machine = removal.find_machine(state, [*servers, *self._servers.former()], text)
        planner = self._leader().volumes.planner()

        def try_move(volume: DynamicVolume) -> None:
            row = state.databases.in_volume(volume)
            if row is not None and state.volumes.is_replicated(volume):
                require_replaceable(state, row, volume)
            else:
                planner.move(volume)

        return removal.plan(state, servers, machine, planner.fleet, try_move)

    @handles(api.REMOVAL_PLAN)
    async def plan(self, request: api.IdQuery, call: Call) -> api.RemovalPlan:
        """What the removal of a machine would do, and what prevents it. Raises: NotFound, InvalidInput, Conflict."""
        return self._plan(request.id)

    @handles(api.NODE_WAS_REMOVED)
    async def was_removed(self, request: api.WasRemovedRequest, call: Call) -> api.WasRemovedResponse:
        """Without the node's secret, only root on a server learns anything."""
        removed: RemovedNode | None = self._context.state.table("removed_nodes").get(request.node_id)
        if removed is None:
            return api.WasRemovedResponse(was_removed=False)
        is_trusted = call.caller.role in (Role.LOCAL, Role.SERVER)
        has_secret = hmac.compare_digest(removed.secret_hash, hash_secret(request.node_secret.encode()))
        return api.WasRemovedResponse(was_removed=is_trusted or has_secret)

    @handles(api.MACHINE_REMOVE)
    async def remove(self, request: api.IdWrite, call: Call) -> api.Empty:
        """Remove a drained machine. Its server goes last, because the request may have come through it.

        Raises: NotFound, Conflict.
        """
        if server_id := self._plan(request.id).server_id:
            await self._servers.require_quorum_without(server_id)
        plan = self._plan(request.id)
        reasons = [*plan.obstacles]
        if left := [*plan.volumes, *(job_id for _, job_id in plan.jobs)]:
            reasons.append(f"it still has {', '.join(left[:5])}; run the command again")
        # a server that is down has nothing to hand over
        may_have_blobs = plan.server_id and not plan.is_down and len(self._context.state.uploads)
        if may_have_blobs and (obstacle := await self._blobs.service().removal_obstacle(plan.server_id)):
            reasons.append(obstacle)
        if reasons:
            raise Conflict(f"{plan.name} was not removed: {reasons[0]}")
        await self._lock_out(plan)
        if any(server.id == plan.server_id for server in self._servers.seen()):
            await remove_server(self._context, self._log, plan.server_id)
        log.warning("the machine %s was removed by an operator", plan.name)
        return api.Empty(index=self._context.state.index)

    async def _lock_out(self, plan: api.RemovalPlan) -> None:
        """Forget its node, and record the removal. A machine without a node is recorded by the id of its server."""
        context = self._context
        id_ = plan.node_id or plan.server_id
        if not id_:
            return
        if leftovers := removal.volumes_on(context.state, id_):
            volume_ids = tuple(volume.id for volume in leftovers)
            await context.propose(VolumesForget(time_ns=context.clock.now_ns(), volume_ids=volume_ids))
        node = context.state.node(id_)
        now_ns = context.clock.now_ns()
        secret_hash = hash_secret(node.secret_id.encode()) if node is not None else b""
        command = NodePurge(
            time_ns=now_ns,
            node_id=id_,
            evaluations=evals.for_node(context, node) if node is not None else (),
            removed=RemovedNode(
                id=id_, name=plan.name, server_id=plan.server_id, time_ns=now_ns, secret_hash=secret_hash
            ),
        )
        await context.propose(command)
