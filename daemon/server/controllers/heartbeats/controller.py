"""The controller of heartbeats: marks silent nodes as down or disconnected, and detects duplicate agents."""

import asyncio
import logging
import math
from collections.abc import Callable, Iterable, Sequence
from functools import partial

from daemon.api.nodes import Departure
from daemon.config.settings import HEARTBEAT_MIN_S, ServerSettings
from daemon.consensus.peer_status import PeerStatus
from daemon.model.base import NS_PER_S
from daemon.model.enums import NodeEventKind, NodeStatus
from daemon.model.errors import EncampError, InvariantBroken, Unavailable
from daemon.model.node import Node, NodeEvent
from daemon.model.write import WriteId
from daemon.rpc.timeouts import SILENT_S
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.heartbeats.grace import Arrivals
from daemon.server.controllers.heartbeats.heartbeat import Heartbeats
from daemon.server.controllers.heartbeats.liveness import is_excused, status_of_silent
from daemon.server.controllers.heartbeats.overload import Overload
from daemon.server.controllers.subscriptions import Changed, Subscription, on_nodes
from daemon.server.nodes import evals
from daemon.server.nodes.duplicate_agents import DuplicateAgents
from daemon.state.commands import NodeStatusUpdate
from daemon.state.commands.nodes import NodeRestart

log = logging.getLogger("encamp.server")

INTERVAL_S = 0.5
#: silent nodes in one log entry; other tasks of the event loop run between two entries.
SILENT_AT_ONCE = 64


class HeartbeatController(Controller):
    """What only the leader knows about nodes."""

    work = "heartbeats"

    def __init__(
        self,
        context: ServerContext,
        settings: ServerSettings,
        holds: Callable[[Sequence[Node], int], set[str]],
        servers: Callable[[], Sequence[PeerStatus]],
        waiting_connections: Callable[[], int],
    ) -> None:
        """`holds`: which of the silent nodes keep their work for now, because of a mass loss."""
        super().__init__(context)
        self._settings = settings
        beat_s = max(HEARTBEAT_MIN_S, settings.min_heartbeat_ttl_s)
        self.heartbeats = Heartbeats(beat_s + max(HEARTBEAT_MIN_S, settings.heartbeat_grace_s), beat_s)
        self.arrivals = Arrivals()
        self._choose_held = holds
        self._servers = servers
        self._waiting_connections = waiting_connections
        self._overload = Overload()
        self._agents = DuplicateAgents()
        #: nodes whose data comes from a restored backup, or from another agent with the same identity.
        self._unverified: set[str] = set()
        #: silent nodes whose agents have time left to restart.
        self._excused: set[str] = set()
        #: node -> end of the time for its restart, which the log could not take when the agent stopped.
        self._unstored_restarts: dict[str, int] = {}
        #: the event loop's time at the end of the last pass.
        self._idle_since_s = math.inf

    def start(self, grace_s: float) -> None:
        """Give every node `grace_s` and one expiry time to find this server."""
        state = self._context.state
        nodes = list(state.nodes())
        self._unverified.update(node.id for node in nodes if node.modify_index <= state.restored_index)
        living = (node.id for node in nodes if node.status != NodeStatus.DOWN)
        grace_s = max(grace_s, self._settings.failover_heartbeat_ttl_s - self.heartbeats.expiry_s)
        self.heartbeats.start(living, self._context.clock.mono_s(), grace_s)
        state.overdue_nodes = frozenset(self.heartbeats.unconfirmed)

    def subscriptions(self) -> list[Subscription]:
        return [on_nodes(self._observe_nodes)]

    def _observe_nodes(self, nodes: Changed[Node]) -> None:
        """Forget nodes that were removed."""
        for before, after in nodes:
            if after is None and before is not None:
                self.heartbeats.forget(before.id)
                self._agents.forget(before.id)
                self.end_restart(before.id)

    def is_current(self, node_id: str, write: WriteId | None, now_s: float) -> bool:
        """Whether the caller is the agent that counts as this node; see `DuplicateAgents`.

        If the caller is a duplicate, the real agent must report all its work again.
        """
        is_real_agent = self._agents.is_current(node_id, write, now_s, self.heartbeats.interval_s)
        if not is_real_agent:
            self._unverified.add(node_id)
        return is_real_agent

    def expect_back(self, departures: Iterable[Departure]) -> None:
        """Start the time to reconnect for nodes that have lost their connections.

        A node is skipped if it has sent a later heartbeat, because then it has another connection already.
        """
        now_s = self._context.clock.mono_s()
        for departure in departures:
            if self._agents.is_last(departure.node_id, departure.last):
                self.heartbeats.leave(departure.node_id, now_s)

    async def begin_restart(self, node_id: str, *, is_stopping: bool) -> None:
        """Store that a node's agent restarts.

        If the log refuses the write for a stopping agent, as on a full disk, `_store_restarts` retries it before the
        node would be marked as silent.
        """
        now = self._context.clock.now_ns()
        grace_ns = int(self._settings.node_restart_grace_s * NS_PER_S) if is_stopping else 0
        try:
            await self._context.propose(NodeRestart(time_ns=now, node_id=node_id, grace_ns=grace_ns))
        except Unavailable:
            if not (is_stopping and self._context.is_leader()):
                raise
            self._unstored_restarts[node_id] = now + grace_ns

    def end_restart(self, node_id: str) -> None:
        """A node's agent has returned."""
        self._unstored_restarts.pop(node_id, None)

    async def _store_restarts(self, node_ids: list[str]) -> None:
        """Store the time that these silent nodes have left for restarts of which the log does not know yet."""
        for node_id in node_ids:
            now = self._context.clock.now_ns()
            if (left_ns := self._unstored_restarts.get(node_id, now) - now) > 0:
                try:
                    await self._context.propose(NodeRestart(time_ns=now, node_id=node_id, grace_ns=left_ns))
                except EncampError:  # the log has reported the cause
                    self.heartbeats.beat(node_id, self._context.clock.mono_s())
                    continue
            self._unstored_restarts.pop(node_id, None)

    def is_unverified(self, node_id: str) -> bool:
        """True when a node must register again, because its record did not come from the node."""
        return node_id in self._unverified

    def must_report(self, node_id: str) -> bool:
        """True, once, when a node must report on all its work, because the data about it did not come from the node."""
        is_due = node_id in self._unverified
        self._unverified.discard(node_id)
        return is_due

    async def reconcile(self) -> float:
        """Mark silent nodes. While this server is overloaded or a crowd connects, all nodes get more time."""
        loop = asyncio.get_running_loop()
        now_s = self._context.clock.mono_s()
        self._credit_delays(now_s, loop.time())
        if self._overload.note(self._waiting_connections(), now_s):
            log.warning(
                "the RPC port is overloaded, so silent nodes are not marked as down for now; "
                "if this recurs, give the servers more CPU"
            )
        self._publish_silence(now_s)
        if not self._overload.spares_nodes(now_s):
            await self._mark_expired(now_s)
        self._idle_since_s = loop.time()
        return INTERVAL_S

    def _publish_silence(self, now_s: float) -> None:
        """Tell views, alerts and planned work which nodes are silent without being marked."""
        state = self._context.state
        expired = self.heartbeats.peek_expired(now_s)
        if not self._overload.spares_nodes(now_s):
            # nodes that were spared must not seem healthy just before they are marked
            expired &= state.unheard_nodes
        unheard = expired.union(self.heartbeats.spared(now_s))
        if unheard != state.unheard_nodes:
            state.unheard_nodes = unheard
        state.overdue_nodes = self.heartbeats.overdue(now_s)

    async def _mark_expired(self, now_s: float) -> None:
        beats = self.heartbeats
        reason = f"no heartbeat for {beats.silence_s:g} s (one is due every {beats.interval_s:g} s)"
        await self._mark_all(beats.expired(now_s), reason)
        reason = f"it lost its connection to the servers {beats.expiry_s:g} s ago and has not returned"
        await self._mark_all(beats.not_back(now_s), reason)
        await self._mark_all(self._not_restarted(), "its agent has stopped and has not returned in time")

    def _credit_delays(self, now_s: float, loop_time_s: float) -> None:
        """Give all nodes the time by which the event loop was late, or during which many nodes were connecting."""
        silent_servers = sum((server.last_contact_s or 0.0) > SILENT_S for server in self._servers())
        self.arrivals.note_servers(silent_servers, len(self.heartbeats), now_s)
        late_s = loop_time_s - self._idle_since_s - 2 * INTERVAL_S
        crowded_s = self.arrivals.excused_s(now_s, self.heartbeats.interval_s)
        self.heartbeats.credit(max(late_s, crowded_s))

    def _not_restarted(self) -> list[str]:
        """Nodes that are excused no longer. Some of them may have returned."""
        state = self._context.state
        now = self._context.clock.now_ns()
        over = []
        for node_id in self._excused:
            node = state.node(node_id)
            if node is None or not is_excused(node, now):
                over.append(node_id)
        self._excused.difference_update(over)
        return sorted(over)

    async def _mark_all(self, node_ids: list[str], reason: str) -> None:
        for start in range(0, len(node_ids), SILENT_AT_ONCE):
            part = node_ids[start : start + SILENT_AT_ONCE]
            for node_id in await self._attempt_for_nodes(part, partial(self._mark_silent, reason=reason)):
                self.heartbeats.beat(node_id, self._context.clock.mono_s())

    async def _mark_silent(self, node_ids: list[str], reason: str) -> None:
        """Mark or excuse silent nodes. Those with the same status share a log entry: a whole rack may fail at once."""
        await self._store_restarts(node_ids)
        context = self._context
        now = context.clock.now_ns()
        by_status: dict[NodeStatus, list[Node]] = {}
        excused: list[Node] = []
        for node_id in node_ids:
            node = context.state.node(node_id)
            if node is None or node.status == NodeStatus.DOWN:
                continue
            if node_id in self.heartbeats:
                continue  # the node has sent a heartbeat while others were being marked
            if is_excused(node, now):
                excused.append(node)
                continue
            status = status_of_silent(context.state, node, now)
            if status == NodeStatus.DISCONNECTED:
                # restart the node's timer, so that it is checked again and can become down
                self.heartbeats.beat(node_id, context.clock.mono_s())
            if node.status != status:
                by_status.setdefault(status, []).append(node)
        for status, nodes in by_status.items():
            await self._mark(nodes, status, reason, now)
        for node in excused:
            await self._excuse(node, now)

    async def _excuse(self, node: Node, now: int) -> None:
        """Leave a node unmarked while its agent restarts, but evaluate its jobs that have a `disconnect` block."""
        self._excused.add(node.id)
        evaluations = () if node.is_absent else evals.for_disconnect_blocks(self._context, node)
        if not evaluations or node.id in self.heartbeats:
            return
        try:
            command = NodeRestart(time_ns=now, node_id=node.id, is_absent=True, evaluations=evaluations)
            await self._context.propose(command)
        except EncampError as error:
            log.error("node %s could not be marked as silent and is still monitored: %s", node.id, error)
            self.heartbeats.beat(node.id, self._context.clock.mono_s())

    async def _mark(self, nodes: list[Node], status: NodeStatus, reason: str, now: int) -> None:
        held = self._choose_held(nodes, now)
        for node in nodes:
            log.warning("node %s (%s) is %s: %s", node.id, node.name, status, reason)
        try:
            await self._context.propose(
                NodeStatusUpdate(
                    time_ns=now,
                    node_ids=tuple(node.id for node in nodes),
                    status=status,
                    description=reason,
                    event=NodeEvent(
                        message="Node heartbeat missed",
                        subsystem="Cluster",
                        timestamp_ns=now,
                        kind=NodeEventKind.LOSS,
                    ),
                    evaluations=evals.for_nodes(self._context, nodes, held),
                    held=tuple(sorted(held)),
                )
            )
        except InvariantBroken:
            raise
        except EncampError as error:
            named = ", ".join(node.id for node in nodes)
            log.error("nodes %s could not be marked as %s and are still monitored: %s", named, status, error)
            for node in nodes:
                self.heartbeats.beat(node.id, self._context.clock.mono_s())
