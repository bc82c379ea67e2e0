"""Rebalance.*: plans, and the rebalance that is carried out."""

import asyncio

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.errors import InvalidInput
from daemon.model.scheduling.rebalance import MOVES_MAX, check_goals
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints, blocks_on
from daemon.server.queries import listed
from daemon.state.commands import RebalanceAutoSet, RebalanceCancel, RebalanceStart
lazy from daemon.server.controllers.rebalance.rules import pause, setting

#: the longest time that one request looks for unmet spreads.
_SURVEY_S = 2.0


class RebalanceEndpoints(Endpoints):
    """Handlers of Rebalance.*."""

    @handles(api.REBALANCE_PLAN)
    async def plan(self, request: api.RebalancePlanRequest, call: Call) -> api.RebalancePlanResponse:
        """The moves that would reach the goals."""
        check_goals(request.goals)
        _check_count(request.max_moves, 1)
        index = self._context.state.index
        return api.RebalancePlanResponse(
            index=index, plan=await self._leader().rebalance.plan(request.goals, request.max_moves)
        )

    @handles(api.REBALANCE_UNMET_SPREADS)
    async def unmet_spreads(self, request: api.Query, call: Call) -> api.UnmetSpreadsResponse:
        """For `cluster status`."""
        state = self._context.state
        is_listed = listed(request, call)
        jobs = [job for job in state.jobs() if job.has_spreads and is_listed(job.namespace)]
        until_s = self._context.clock.mono_s() + _SURVEY_S
        groups = []
        while jobs and self._context.clock.mono_s() < until_s:
            job = jobs.pop()
            leader = self._leader()
            name = job.id if job.namespace == "default" else f"{job.namespace}/{job.id}"
            for group in leader.rebalance.unmet_spreads(job, leader.evaluation.tracker.fleet):
                groups.append(f"{name}.{group}")
            await asyncio.sleep(0)
        return api.UnmetSpreadsResponse(
            index=state.index, groups=tuple(sorted(groups)), is_partial=bool(jobs)
        )

    @handles(api.REBALANCE_START)
    async def start(self, request: api.RebalanceStartRequest, call: Call) -> api.Empty:
        """Store the moves."""
        moves = request.moves
        _check_count(len(moves), 1)
        alloc_ids = {move.alloc_id for move in moves}
        if len(alloc_ids) < len(moves) or not all(move.node_id for move in moves):
            raise InvalidInput("each move needs a node, and an allocation can move only once")
        return await self._commit(RebalanceStart(time_ns=self._context.clock.now_ns(), moves=moves))

    @handles(api.REBALANCE_GET)
    @blocks_on("rebalance")
    def get(self, request: api.Query, call: Call) -> api.RebalanceResponse:
        """The progress, and the automatic setting."""
        state = self._context.state
        row = state.table("rebalance").get("")
        moves_per_hour = setting(state).moves_per_hour
        return api.RebalanceResponse(
            index=max(1, state.table_index("rebalance")),
            rebalance=replace(row, moves=()) if row is not None else None,
            moves_per_hour=moves_per_hour,
            paused=pause(state, self._context.clock.now_ns()) if moves_per_hour else "",
        )

    @handles(api.REBALANCE_CANCEL)
    async def cancel(self, request: api.Write, call: Call) -> api.Empty:
        """Cancel the running rebalance."""
        return await self._commit(RebalanceCancel(time_ns=self._context.clock.now_ns()))

    @handles(api.REBALANCE_SET_AUTO)
    async def set_auto(self, request: api.RebalanceAutoRequest, call: Call) -> api.Empty:
        """Turn automatic rebalancing on or off."""
        _check_count(request.moves_per_hour, 0)
        command = RebalanceAutoSet(
            time_ns=self._context.clock.now_ns(), moves_per_hour=request.moves_per_hour
        )
        return await self._commit(command)


def _check_count(moves: int, least: int) -> None:
    if not least <= moves <= MOVES_MAX:
        raise InvalidInput(f"the number of moves must be from {least} to {MOVES_MAX}, not {moves}")
