"""Leader: what a server does while it leads: evaluations, heartbeats, launches, drains, deployments, garbage, servers.

Theory: all services run in one scope. Each election creates it again, from the state alone, and it closes when the
leadership ends. So nothing from an old leadership can act in a new one, and a follower runs none of the services.
`observe` passes the log's changes to all services here, in a fixed order.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict

from daemon.aio.scope import Scope
from daemon.api.nodes import Departure
from daemon.consensus.log import Log
from daemon.evaluation.service import EvaluationService
from daemon.evaluation.workers import Workers
from daemon.model.enums import NodeStatus
from daemon.model.errors import EncampError
from daemon.model.node import Node, NodeEvent
from daemon.model.server import ServerRecord
from daemon.model.write import WriteId
from daemon.server.admission import Admission, Load
from daemon.server.auth.revocations import Revocations
from daemon.server.autopilot.controller import AutopilotController
from daemon.server.cluster.member import MemberInfo
from daemon.server.config import ServerConfig
from daemon.server.context import ServerContext
from daemon.server.deployments.controller import DeploymentController
from daemon.server.deployments.rolling_restart import RollingRestarts
from daemon.server.drain.controller import DrainController
from daemon.server.gc.rules import Ages, collectable
from daemon.server.launches.controller import LaunchController
from daemon.server.mass_loss.controller import MassLossController
from daemon.server.nodes import evals
from daemon.server.nodes.duplicate_agents import DuplicateAgents
from daemon.server.nodes.heartbeat import Heartbeats
from daemon.server.nodes.liveness import status_of_silent
from daemon.server.quarantine.controller import QuarantineController
from daemon.server.routing.to_region import RegionRouter
from daemon.server.variables.encrypter import Encrypter
from daemon.server.variables.key_rotation import KeyRotation
from daemon.server.variables.locks import Locks
from daemon.server.wall_time.controller import WallTimeController
from daemon.state.changes import Changes
from daemon.state.commands import NodeStatusUpdate

log = logging.getLogger("encamp.server")

HEARTBEAT_TICK_S = 0.5
#: silent nodes in one log entry; other tasks of the event loop get a turn between two entries.
SILENT_AT_ONCE = 64


class Leader:
    """One leadership. `await start()`, `observe` each change, `await close()`."""

    def __init__(
        self,
        context: ServerContext,
        config: ServerConfig,
        log_: Log,
        *,
        workers: Workers,
        me: Callable[[], ServerRecord],
        on_failure: Callable[[str, BaseException], None],
        pool: Callable[[], Sequence[MemberInfo]] = tuple,
        regions: RegionRouter,
        encrypter: Encrypter,
    ) -> None:
        self._context = context
        self._config = config
        self._log = log_
        self.heartbeats = Heartbeats(config.heartbeat_expiry_s)
        self._twins = DuplicateAgents()
        self.quarantine = QuarantineController(context)
        self.evaluation = EvaluationService(
            context.state,
            log_.propose_nowait,
            workers=workers,
            now_ns=context.clock.now_ns,
            seed=context.ids.seed,
            new_id=context.ids.new,
            hang_s=config.hang_s,
            failed_on=self.quarantine.failed_on,
        )
        self.admission = Admission(config.limits, self._load)
        self.launcher = LaunchController(context)
        self.drainer = DrainController(context)
        self.brake = MassLossController(context)
        self.deployments = DeploymentController(context)
        self.pilot = AutopilotController(context, log_, me, pool)
        self.revocations = Revocations(context, regions)
        self.keeper = KeyRotation(context, encrypter)
        self.locks = Locks(context)
        self.turns = RollingRestarts(context)
        self._scope = Scope("leader", on_failure=on_failure)
        #: nodes whose data comes from a restored backup, or from another agent with the same identity.
        self._doubted: set[str] = set()

    def observe(self, changes: Changes) -> None:
        """Consumer of changes."""
        self.quarantine.observe(changes)
        self.evaluation.observe(changes)
        for before, after in changes.nodes:
            if after is None and before is not None:
                self.heartbeats.forget(before.id)
                self._twins.forget(before.id)
        self.launcher.observe(changes)
        self.drainer.observe(changes)
        self.brake.observe(changes)
        self.deployments.observe(changes)
        self.keeper.observe(changes)
        self.locks.observe(changes)

    async def start(self, grace_s: float) -> None:
        """Read the state and start the services. Every node gets `grace_s` and one expiry time to find this server."""
        self.observe(self._context.state.reset_changes())
        await self.evaluation.start()
        restored_index = self._context.state.restored_index
        nodes = list(self._context.state.nodes())
        self._doubted.update(node.id for node in nodes if node.modify_index <= restored_index)
        living = (node.id for node in nodes if node.status != NodeStatus.DOWN)
        self.heartbeats.start(living, self._context.clock.mono_s(), grace_s)
        self._scope.spawn(WallTimeController(self._context).run(), "clock")
        self._scope.spawn(self._watch_heartbeats(), "heartbeats")
        self._scope.spawn(self.launcher.run(), "launcher")
        self._scope.spawn(self.drainer.run(), "drainer")
        self._scope.spawn(self.brake.run(), "brake")
        self._scope.spawn(self.deployments.run(), "deployments")
        self._scope.spawn(self.quarantine.run(), "quarantine")
        self._scope.spawn(self._collect_regularly(), "collection")
        self._scope.spawn(self.pilot.run(), "autopilot")
        self._scope.spawn(self.revocations.run(), "revocations")
        self._scope.spawn(self.keeper.run(), "keys of variables")
        self._scope.spawn(self.locks.run(), "locks of variables")

    async def close(self) -> None:
        """Stop all services. Commands that are already on their way to the log may still take effect."""
        await self._scope.close()
        await self.evaluation.close()

    def may_speak(self, node_id: str, write: WriteId | None, now_s: float) -> bool:
        """True when this agent is the node, see Twins. If it is not, the real one must report all its work again."""
        may = self._twins.may_speak(node_id, write, now_s, self.heartbeats.interval_s)
        if not may:
            self._doubted.add(node_id)
        return may

    def expect_back(self, departures: Iterable[Departure]) -> None:
        """These nodes have lost their connections. One that uses another by now has given a sign of life over it."""
        now_s = self._context.clock.mono_s()
        for departure in departures:
            if self._twins.is_last(departure.node_id, departure.last):
                self.heartbeats.leave(departure.node_id, now_s)

    def must_report(self, node_id: str) -> bool:
        """True, once, when a node must report on all its work, because the data about it did not come from the node."""
        is_due = node_id in self._doubted
        self._doubted.discard(node_id)
        return is_due

    def _load(self) -> Load:
        """How full the leader's queues are. Evaluations that wait for a set time do not count."""
        return Load(
            evaluations=self.evaluation.broker.unfinished,
            launches=len(self.evaluation.launches),
            proposals=self._log.queued,
        )

    # ---- heartbeats ----

    async def _watch_heartbeats(self) -> None:
        """Mark silent nodes as down or disconnected. If this event loop was late, all nodes get a credit."""
        loop = asyncio.get_running_loop()
        while True:
            before = loop.time()
            await asyncio.sleep(HEARTBEAT_TICK_S)
            self.heartbeats.credit(loop.time() - before - 2 * HEARTBEAT_TICK_S)
            beats, now_s = self.heartbeats, self._context.clock.mono_s()
            reason = f"no heartbeat for {beats.silence_s:g} s (one is due every {beats.interval_s:g} s)"
            await self._mark_all(beats.expired(now_s), reason)
            reason = f"it lost its connection to the servers {beats.expiry_s:g} s ago and has not returned"
            await self._mark_all(beats.not_back(now_s), reason)

    async def _mark_all(self, node_ids: list[str], reason: str) -> None:
        for start in range(0, len(node_ids), SILENT_AT_ONCE):
            await self._mark_silent(node_ids[start : start + SILENT_AT_ONCE], reason)

    async def _mark_silent(self, node_ids: list[str], reason: str) -> None:
        """Nodes that get the same status share one log entry, because a whole rack may fail at once."""
        context = self._context
        now = context.clock.now_ns()
        found: dict[NodeStatus, list[Node]] = {}
        for node_id in node_ids:
            node = context.state.node(node_id)
            if node is None or node.status == NodeStatus.DOWN or node_id in self.heartbeats:
                # the last condition: it sent a heartbeat while others were marked
                continue
            status = status_of_silent(context.state, node, now)
            if status == NodeStatus.DISCONNECTED:
                # it is checked again after the same time of silence.
                self.heartbeats.beat(node_id, context.clock.mono_s())
            if node.status != status:
                found.setdefault(status, []).append(node)
        for status, nodes in found.items():
            await self._mark(nodes, status, reason, now)

    async def _mark(self, nodes: list[Node], status: NodeStatus, reason: str, now: int) -> None:
        held = self.brake.holds(nodes, now)
        for node in nodes:
            log.warning("node %s (%s) is %s: %s", node.id, node.name, status, reason)
        try:
            await self._context.propose(
                NodeStatusUpdate(
                    time_ns=now,
                    node_ids=tuple(node.id for node in nodes),
                    status=status,
                    description=reason,
                    event=NodeEvent(message="Node heartbeat missed", subsystem="Cluster", timestamp_ns=now),
                    evaluations=evals.for_nodes(self._context, nodes, held),
                    held=tuple(sorted(held)),
                )
            )
        except EncampError as error:
            named = ", ".join(node.id for node in nodes)
            log.error("nodes %s could not be marked as %s and are watched on: %s", named, status, error)
            for node in nodes:
                self.heartbeats.beat(node.id, self._context.clock.mono_s())

    # ---- collection ----

    async def _collect_regularly(self) -> None:
        while True:
            await asyncio.sleep(self._config.collect_interval_s)
            try:
                await self.collect(self._config.ages)
            except EncampError as error:
                log.warning("garbage was not collected this time: %s", error)

    async def collect(self, ages: Ages) -> int:
        """Delete what has ended and is old enough. Returns the number of objects."""
        count = 0
        for command in collectable(self._context.state, self._context.clock.now_ns(), ages):
            if command is None:
                await asyncio.sleep(0)
                continue
            await self._context.propose(command)
            count += len(command.evals) + len(command.allocs) + len(command.jobs) + len(command.nodes)
            count += len(command.deployments)
        return count

    def stats(self) -> dict[str, dict[str, object]]:
        """Figures for `Agent.Self`."""
        service = self.evaluation
        return {
            "evaluation": {
                "plans": service.commits.plans,
                "conflicts": service.commits.conflicts,
                "conflict_rate": service.commits.contention.rate,
                "workers": len(service.pool.workers),
                "workers_replaced": service.pool.replaced,
                "worker_memory_bytes": [w.memory_bytes for w in service.pool.workers.values()],
            },
            "broker": asdict(service.broker.stats()),
            "blocked": asdict(service.blocked.stats()),
            "launches": {"waiting": len(service.launches), "refused_busy": self.admission.refused},
        }
