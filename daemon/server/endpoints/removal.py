"""Machine.*: the plan and the last steps of `cluster remove`."""

from __future__ import annotations

import logging
from collections.abc import Callable

from daemon.api import catalog as api
from daemon.consensus.log import Log
from daemon.model.errors import Conflict
from daemon.model.node import Node, RemovedNode
from daemon.rpc.dispatch import Call, handles
from daemon.server.autopilot.controller import remove_server
from daemon.server.cluster import removal
from daemon.server.context import ServerContext
from daemon.server.endpoints.servers import ServerEndpoints
from daemon.server.leader import Leader
from daemon.server.nodes import evals
from daemon.state.commands import NodePurge, VolumesForget

log = logging.getLogger("encamp.server")


class RemovalEndpoints:
    """The command drains a machine between the two calls."""

    def __init__(
        self,
        context: ServerContext,
        log_: Log,
        leader: Callable[[], Leader],
        servers: ServerEndpoints,
    ) -> None:
        self._context = context
        self._log = log_
        self._leader = leader
        self._servers = servers

    def _plan(self, text: str) -> api.RemovalPlan:
        state, servers = self._context.state, self._servers.seen()
        if state.feature_level < NodePurge.newer["removed"]:
            raise Conflict(
                "this needs encamp 0.5 on all servers; upgrade them, or remove a dead one with "
                "`encamp operator raft remove-peer`"
            )
        machine = removal.find_machine(state, servers, text)
        planner = self._leader().volumes.planner()
        return removal.plan(state, servers, machine, planner.fleet, planner.move)

    @handles(api.REMOVAL_PLAN)
    async def plan(self, request: api.IdQuery, call: Call) -> api.RemovalPlan:
        """Raises: NotFound, InvalidInput, Conflict."""
        return self._plan(request.id)

    @handles(api.NODE_WAS_REMOVED)
    async def was_removed(self, request: api.WasRemovedRequest, call: Call) -> api.WasRemovedResponse:
        """It tells a stranger nothing about the nodes that the cluster has."""
        return api.WasRemovedResponse(
            was_removed=bool(self._context.state.scopes.removal_refusal(request.node_id))
        )

    @handles(api.MACHINE_REMOVE)
    async def remove(self, request: api.RemoveRequest, call: Call) -> api.Empty:
        """The server goes last, because the request may have come through it. Raises: NotFound, Conflict."""
        if server_id := self._plan(request.id).server_id:
            await self._servers.require_quorum_without(server_id)
        plan = self._plan(request.id)
        reasons = [*plan.obstacles]
        if left := [*plan.volumes, *(job_id for _, job_id in plan.jobs)]:
            reasons.append(f"it still has {', '.join(left[:5])}; run the command again")
        if reasons:
            raise Conflict(f"{plan.name} was not removed: {reasons[0]}")
        if plan.node_id:
            node = self._context.state.node(plan.node_id) or Node(id=plan.node_id, name=plan.name)
            await self._remove_node(node, plan.server_id)
        if plan.server_id:
            await remove_server(self._context, self._log, plan.server_id)
        log.warning("the machine %s was removed by an operator", plan.name)
        return api.Empty(index=self._context.state.index)

    async def _remove_node(self, node: Node, server_id: str) -> None:
        context = self._context
        now_ns = context.clock.now_ns()
        if leftovers := removal.volumes_on(context.state, node.id):
            await context.propose(
                VolumesForget(time_ns=now_ns, volume_ids=tuple(each.id for each in leftovers))
            )
        command = NodePurge(
            time_ns=context.clock.now_ns(),
            node_id=node.id,
            evaluations=evals.for_node(context, node) if context.state.node(node.id) else (),
            removed=RemovedNode(id=node.id, name=node.name, server_id=server_id, time_ns=now_ns),
        )
        await context.propose(command)
