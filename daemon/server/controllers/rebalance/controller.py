"""The controller of rebalancing: plans in a thread, and applies what `rules.py` decides."""

import asyncio
import logging
from collections.abc import Collection, Sequence

from daemon.fleet.fleet import Fleet
from daemon.model.enums import Trigger
from daemon.model.errors import Unavailable
from daemon.model.job import Job
from daemon.model.scheduling.rebalance import EVEN, REPAIR, Move, Rebalance, RebalancePlan
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.subscriptions import Subscription, on_keys
from daemon.state.commands import RebalanceStart, RebalanceStep
from daemon.state.state import State
lazy from daemon.scheduler.rebalance.planner import plan_rebalance
lazy from daemon.scheduler.rebalance.spreads import unmet_spreads
lazy from daemon.server.controllers.rebalance.rules import budget, pause, step

#: the time between two steps of a rebalance, and between two automatic plans.
STEP_S, AUTO_S = 0.5, 300.0


class RebalanceController(Controller):
    """Advances the stored rebalance, and starts automatic ones."""

    work = "rebalancing"
    log = logging.getLogger("encamp.rebalance")
    failure = "rebalancing failed and will be retried"
    pause_s = 0.1

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        self._planning: asyncio.Future[RebalancePlan] | None = None
        # a new leader does not know yet which nodes are alive
        self._due_s = context.clock.mono_s() + AUTO_S

    def subscriptions(self) -> list[Subscription]:
        return [on_keys(self._context.state.table("rebalance"), self._observe_rebalance)]

    def _observe_rebalance(self, keys: Sequence[str]) -> None:
        """Wake for a change of the rebalance, or of the setting of `-auto`, which shares its topic."""
        if not keys:
            # only the setting has changed, and it takes effect at once
            self._due_s = 0.0
        self.wake()

    async def plan(
        self, goals: Collection[str], max_moves: int, *, is_automatic: bool = False
    ) -> RebalancePlan:
        """Plan on a copy of the state. Raises: Unavailable while another plan is made, which bounds the memory."""
        if self._planning is not None and not self._planning.done():
            raise Unavailable("the leader is planning another rebalance", busy=True, retry_after_s=2)
        snapshot = self._context.state.snapshot()
        now_ns = self._context.clock.now_ns()

        def work() -> RebalancePlan:
            return plan_rebalance(
                State.restore(snapshot.pieces()), goals, now_ns, max_moves, is_automatic=is_automatic
            )

        self._planning = asyncio.get_running_loop().run_in_executor(None, work)
        return await asyncio.shield(self._planning)

    def unmet_spreads(self, job: Job, fleet: Fleet) -> list[str]:
        """The groups of a job whose `spread` a rebalance would improve."""
        if job.stop or not job.has_spreads:
            return []
        return unmet_spreads(self._context.state, fleet, job, self._context.clock.now_ns())

    async def reconcile(self) -> float | None:
        """Take the next step, or make the next automatic plan."""
        state = self._context.state
        clock = self._context.clock
        row = state.table("rebalance").get("")
        auto = state.table("auto_rebalance").get("")
        if row is not None and row.moves:
            await self._step(row)
            return STEP_S
        if auto is None or not auto.moves_per_hour:
            return None
        if clock.mono_s() >= self._due_s:
            self._due_s = clock.mono_s() + AUTO_S
            await self._start()
        return max(0.0, self._due_s - clock.mono_s())

    async def _start(self) -> None:
        state = self._context.state
        clock = self._context.clock
        if pause(state, clock.now_ns()):
            return
        plan = await self.plan((REPAIR, EVEN), budget(state, clock.now_ns()), is_automatic=True)
        if moves := tuple(Move(alloc_id=each.alloc_id, node_id=each.node_id) for each in plan.moves):
            await self._context.propose(
                RebalanceStart(time_ns=clock.now_ns(), moves=moves, is_automatic=True)
            )
            self.log.info("automatic rebalance started: %d moves", len(moves))

    async def _step(self, row: Rebalance) -> None:
        context = self._context
        decided = step(context.state, row, context.clock.now_ns())
        if not (decided.begin or decided.ended):
            return
        jobs = (context.state.job(*key) for key in decided.jobs)
        await context.propose(
            RebalanceStep(
                time_ns=context.clock.now_ns(),
                create_index=row.create_index,
                begin=tuple(decided.begin),
                ended=decided.ended,
                failure=decided.failure,
                # an existing trigger is reused, because older clients could not decode a new one
                evaluations=tuple(
                    context.evaluation(job, Trigger.ALLOC_STOP) for job in jobs if job is not None
                ),
            )
        )
        if decided.failure:
            self.log.warning("the rebalance has failed: %s", decided.failure)
