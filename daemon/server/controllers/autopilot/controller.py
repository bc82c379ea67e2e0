"""The controller of the autopilot: carries out what `rules.py` decides."""

import logging
from collections.abc import Callable, Sequence

from daemon.consensus.log import Log
from daemon.consensus.raft.members import ChangeKind, MemberChange
from daemon.model.base import NS_PER_S
from daemon.model.server import ServerHealth, ServerRecord
from daemon.server.cluster.health import server_health
from daemon.server.cluster.member import MemberInfo
from daemon.server.context import ServerContext
from daemon.server.controllers.autopilot.rules import (
    Autopilot,
    Forget,
    Observation,
    Promote,
    RaiseLevel,
    Remove,
    Step,
    failure_tolerance,
)
from daemon.server.controllers.base import Controller
from daemon.state.commands.cluster import FeatureLevelSet, ServersForget
from gossip import Status

log = logging.getLogger("encamp.autopilot")

INTERVAL_S = 0.5


class AutopilotController(Controller):
    """Promotes and removes servers, and raises the feature level."""

    work = "server membership"
    log = log
    failure = "an autopilot step failed and will be retried"
    failure_level = logging.INFO
    retry_s = INTERVAL_S

    def __init__(
        self,
        context: ServerContext,
        log_: Log,
        me: Callable[[], ServerRecord],
        pool: Callable[[], Sequence[MemberInfo]] = tuple,
    ) -> None:
        """`me`: the record of this server; if it is alone, the state has none. `pool`: the servers that gossip."""
        super().__init__(context)
        self._log = log_
        self._me = me
        self._pool = pool
        self._autopilot = Autopilot()

    async def reconcile(self) -> float:
        """Take the next step, if there is one."""
        step = self._autopilot.next_step(self._observation())
        if step is None:
            return INTERVAL_S
        await self._take(step)
        return 0

    def _observation(self) -> Observation:
        state = self._context.state
        core = self._log.core
        records = {server.id: server for server in (*state.servers(), self._me())}
        pool = self._pool()
        return Observation(
            self._context.clock.mono_s(),
            self._log.members(),
            records,
            core.last_index,
            state.feature_level,
            state.autopilot,
            present=frozenset(each.record.id for each in pool if each.is_here and not each.is_faulty),
            left=frozenset(each.record.id for each in pool if each.status is Status.LEFT),
        )

    async def _take(self, step: Step) -> None:
        now_ns = self._context.clock.now_ns()
        if isinstance(step, Promote):
            await self._log.change_members(MemberChange(kind=ChangeKind.PROMOTE, id=step.id))
            log.info("server %s has caught up and votes from now on", self._named(step.id))
        elif isinstance(step, Remove):
            named = self._named(step.id)
            await remove_server(self._context, self._log, step.id)
            log.warning("server %s was removed: %s", named, step.reason)
        elif isinstance(step, RaiseLevel):
            await self._context.propose(FeatureLevelSet(time_ns=now_ns, level=step.level))
            log.info("all servers read log entries of level %d now", step.level)
        else:
            assert isinstance(step, Forget)
            await self._context.propose(ServersForget(time_ns=now_ns, ids=step.ids))

    def _named(self, server_id: str) -> str:
        record = self._context.state.server(server_id)
        return f"{server_id} ({record.name})" if record is not None and record.name else server_id

    def health(self) -> list[ServerHealth]:
        """The health of each member."""
        observed = self._observation()
        now_ns = self._context.clock.now_ns()
        since = self._autopilot.healthy_since_s
        healths = []
        for member in observed.members:
            healthy_since_ns = 0
            if member.id in since:
                healthy_since_ns = now_ns - int((observed.now_s - since[member.id]) * NS_PER_S)
            healths.append(server_health(member, observed.records.get(member.id), healthy_since_ns))
        return healths

    @property
    def failure_tolerance(self) -> int:
        """How many more voters may fail before there is no leader."""
        return failure_tolerance(self._log.members(), self._autopilot.healthy_since_s)


async def remove_server(context: ServerContext, log_: Log, server_id: str) -> None:
    """Remove a server from the cluster for good. Raises: as `Log.change_members`."""
    await log_.change_members(MemberChange(kind=ChangeKind.REMOVE, id=server_id))
    if log_.is_leader:
        await context.propose(ServersForget(time_ns=context.clock.now_ns(), ids=(server_id,)))
