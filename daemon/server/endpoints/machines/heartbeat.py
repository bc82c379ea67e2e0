"""Node.Register and Node.UpdateStatus: registration, heartbeats, and the return of nodes."""

import logging

import msgspec

from daemon.api import catalog as api
from daemon.api.access import Caller
from daemon.api.nodes import STARTING, STOPPING
from daemon.model.base import NS_PER_S
from daemon.model.enums import NodeStatus
from daemon.model.errors import Conflict, InvalidInput, PermissionDenied
from daemon.model.levels import too_old
from daemon.model.node import Node, NodeEvent
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.scopes import ALL
from daemon.rpc.dispatch import Call, handles, require
from daemon.rpc.timeouts import BEAT_S, beat_interval_s, report_interval_s
from daemon.server.auth.node_secret import check_secret, identify, runs_on
from daemon.server.controllers.heartbeats.liveness import is_starting_too_long, status_of_returning
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.server.nodes import evals
from daemon.server.nodes.duplicate_agents import takeover_after_s
from daemon.server.nodes.public_addresses import with_source_address
from daemon.state.commands import NodeRegister, NodeStatusUpdate

log = logging.getLogger("encamp.server")

#: seconds between two heartbeats of a node that is back but not ready yet.
RETURN_S = 0.5
_REGISTER_AGAIN = api.NodeHeartbeatResponse(heartbeat_ttl_ns=int(BEAT_S * NS_PER_S), register_again=True)


class HeartbeatEndpoints(Endpoints):
    """Handlers of what nodes say about themselves."""

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        #: ids of the nodes whose refusal for their age was logged.
        self._refused: set[str] = set()

    @handles(api.NODE_REGISTER)
    async def register(self, request: api.NodeRegisterRequest, call: Call) -> api.NodeHeartbeatResponse:
        """Register a node. It becomes ready, unless it must report on unknown allocations first."""
        node = with_source_address(request.node, call.caller.address)
        require(node.id, "a node id")
        require(node.secret_id, "the node's secret")
        if node.node_pool == ALL:
            raise InvalidInput(
                f"a node cannot join the pool {ALL!r}, which contains every node; choose another pool"
            )
        before = self._context.state.node(node.id)
        if before is not None:
            check_secret(self._context.state, node.id, node.secret_id)
        self._check_age(node)
        self._check_pool(node, before)
        self._record_heartbeat(node.id, request, call.caller)
        self._leader().nodes.end_restart(node.id)
        now = self._context.clock.now_ns()
        stored = msgspec.structs.replace(node, status=NodeStatus.READY, status_updated_at_ns=now)
        evaluations = self._evaluations_for_registration(before, stored)
        changes = await self._context.propose(NodeRegister(time_ns=now, node=stored, evaluations=evaluations))
        status = NodeStatus.READY
        # it may have been marked as down while its registration was on the way to the log
        registered = self._context.state.node(node.id)
        if registered is not None and registered.status != NodeStatus.READY:
            status = await self._come_back(registered)
        if before is not None and request.write_id is not None:
            self._leader().alerts.note_registration(node.id, request.write_id.writer)
        must_report = self._leader().nodes.must_report(node.id) or (before is not None and before.is_absent)
        return self._answer(changes.index, status, must_report)

    def _evaluations_for_registration(self, before: Node | None, node: Node) -> tuple[Evaluation, ...]:
        """The evaluations that a registration causes. A lost node gets its own when it is ready again."""
        if before is None:
            return evals.for_node(self._context, node)
        if before.is_absent and not before.lost:
            return evals.for_return(self._context, before, is_ready=True)
        has_restarted_or_changed = before.restart or before.offer != node.offer
        if before.status == NodeStatus.READY and has_restarted_or_changed:
            return evals.for_system_jobs(self._context, node)
        return ()

    def _check_age(self, node: Node) -> None:
        """Raises PermissionDenied, if the node's agent is too old."""
        if not node.is_too_old:
            return
        why = too_old(f"node {node.name}", node.version)
        if node.id not in self._refused:
            self._refused.add(node.id)
            log.warning("a node is refused: %s", why)
        raise PermissionDenied(why)

    def _check_pool(self, node: Node, before: Node | None) -> None:
        """Raises PermissionDenied, if the node was removed, or its key does not allow the pool that it asks for."""
        state = self._context.state
        if why := state.scopes.removal_refusal(node.id):
            raise PermissionDenied(why, is_removed=True)
        if why := state.scopes.node_refusal(node.id, node.node_pool):
            raise PermissionDenied(why)
        if before is None or not state.scopes.node_refusal(node.id, before.node_pool):
            return
        # The node's key does not allow its former pool. By changing pools, the node must not get the jobs and
        # secrets of the allocations that it still has from there.
        former = state.scopes.node_pool(before.node_pool)
        has_work = any(runs_on(each, node.id) for each in state.allocs_by_node(node.id))
        if former is not None and former.require_join_key and has_work:
            raise PermissionDenied(
                f"node {node.id} still has allocations of node pool {former.name!r}, whose join key it lacks; drain "
                "it with that key, or stop its tasks and give it an empty data_dir, so that it joins as a new node"
            )

    def _record_heartbeat(self, node_id: str, request: api.Write, caller: Caller) -> None:
        """Note a heartbeat. Raises: Conflict, when another agent speaks for this node."""
        leader = self._leader()
        now_s = self._context.clock.mono_s()
        leader.nodes.heartbeats.beat(node_id, now_s)
        if not leader.nodes.is_current(node_id, request.write_id, now_s):
            log.error(
                "two agents claim to be node %s: one has a copy of the other's data_dir; the second agent is refused",
                node_id,
            )
            raise Conflict(
                f"another agent is registered as node {node_id}",
                node_id=node_id,
                takeover_after_s=takeover_after_s(leader.nodes.heartbeats.interval_s),
            )
        self._parts.connections.attach(node_id, caller, request.write_id)

    async def _come_back(self, node: Node) -> NodeStatus:
        """The node is back: it is ready, or initializing until it has reported on its unknown allocations."""
        now = self._context.clock.now_ns()
        status = status_of_returning(node, self._context.state.allocs_by_node(node.id))
        if status == node.status:
            return status
        ready = status == NodeStatus.READY
        message = "Node heartbeat resumed" if ready else "Node is back and reports what became of its work"
        event = NodeEvent(message=message, subsystem="Cluster", timestamp_ns=now)
        await self._context.propose(
            NodeStatusUpdate(
                time_ns=now,
                node_ids=(node.id,),
                status=status,
                event=event,
                evaluations=evals.for_return(self._context, node, is_ready=ready),
            )
        )
        return status

    def _answer(self, index: int, status: NodeStatus, report_all: bool) -> api.NodeHeartbeatResponse:
        ready = status == NodeStatus.READY
        ttl_s = self._leader().nodes.heartbeats.interval_s if ready else RETURN_S
        report_s = report_interval_s(beat_interval_s(len(self._leader().nodes.heartbeats)))
        servers = (server.rpc_address for server in self._context.state.servers())
        return api.NodeHeartbeatResponse(
            index=index,
            heartbeat_ttl_ns=int(ttl_s * NS_PER_S),
            report_interval_ns=round(report_s * NS_PER_S),
            report_all=report_all or not ready,
            servers=tuple(filter(None, servers)),
            addresses_version=self._parts.public_addresses.current.version,
        )

    @handles(api.NODE_PUBLIC_ADDRESSES)
    async def public_addresses(
        self, request: api.PublicAddressesRequest, call: Call
    ) -> api.PublicAddressesResponse:
        """The addresses that the node's private ports admit."""
        state, listed = self._context.state, self._parts.public_addresses.current
        identify(state, request.node_id, request.secret_id)
        return api.PublicAddressesResponse(
            index=state.index, addresses=listed.addresses, version=listed.version
        )

    @handles(api.NODE_HEARTBEAT)
    async def heartbeat(self, request: api.NodeHeartbeatRequest, call: Call) -> api.NodeHeartbeatResponse:
        """Note a heartbeat. A node whose record is missing or out of date is told to register again."""
        node = self._context.state.node(request.node_id)
        if node is None:
            return _REGISTER_AGAIN
        identify(self._context.state, request.node_id, request.secret_id)
        if request.status in (STARTING, STOPPING):
            await self._note_agent_restart(node, is_stopping=request.status == STOPPING)
            return _REGISTER_AGAIN
        if node.is_too_old:
            # only a registration says which version the agent has now
            return _REGISTER_AGAIN
        self._record_heartbeat(node.id, request, call.caller)
        # only a registration ends a restart: this heartbeat may be a late one of the agent that has stopped
        if node.restart is not None or self._leader().nodes.is_unverified(node.id):
            return _REGISTER_AGAIN
        status = node.status
        if status != NodeStatus.READY:
            status = await self._come_back(node)
        return self._answer(self._context.state.index, status, report_all=node.is_absent)

    async def _note_agent_restart(self, node: Node, *, is_stopping: bool) -> None:
        """The node's agent is stopping or starting. That keeps a node alive, but does not bring a lost one back."""
        nodes = self._leader().nodes
        clock = self._context.clock
        if node.lost or is_starting_too_long(node, clock.now_ns()):
            return
        nodes.heartbeats.beat(node.id, clock.mono_s())
        if node.restart is None:
            await nodes.begin_restart(node.id, is_stopping=is_stopping)
