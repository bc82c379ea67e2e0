"""Machine.*Patch: the record and the steps of `cluster patch`."""

import asyncio
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.base import NS_PER_S
from daemon.model.enums import JobHealth, JobType
from daemon.model.errors import Conflict
from daemon.model.patching import Patching
from daemon.model.wording import some_names
from daemon.rpc.dispatch import Call, handles, require
from daemon.server.cluster.member import MemberInfo
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.server.why.reasons import is_behind
from daemon.state.commands import PatchingPut
lazy from daemon.server.cluster import patch_plans, patch_steps, removal
lazy from daemon.server.cluster.other_places import tied_jobs

#: a run that was left between two machines for so long is no longer the same maintenance.
_FORGOTTEN_NS = 24 * 3600 * NS_PER_S
_WELL = (JobHealth.HEALTHY, JobHealth.REVERTED, JobHealth.STOPPED, JobHealth.COMPLETE)
_TEXT_CHARS_MAX = 64
#: each request is a line of the audit log.
_WAIT_S, _POLL_S = 20.0, 1.0


class PatchEndpoints(Endpoints):
    """`pool`: the other servers, as the gossip knows them. `boot_id`: of this one."""

    def __init__(self, parts: Parts, pool: Callable[[], Sequence[MemberInfo]], boot_id: str) -> None:
        super().__init__(parts)
        self._pool = pool
        self._boot_id = boot_id
        self._changing = asyncio.Lock()

    @handles(api.PATCH_PLAN)
    async def plan(self, request: api.PatchPlanRequest, call: Call) -> api.PatchPlan:
        """What a run would do, or the rest of the one that has begun."""
        sight = await self._sight()
        state, servers = self._context.state, self._leader().autopilot.health()
        run = self._begun() or self._new_run(sight)
        machines = self._machines_of(run, sight)
        return api.PatchPlan(
            index=state.index,
            machines=tuple(
                patch_plans.planned(state, each, servers, self._tied(each.node_id)) for each in machines
            ),
            is_begun=bool(run.driver),
            skipped=()
            if run.driver
            else tuple(sorted(each.name for each in sight.machines if not each.is_up)),
            obstacles=self._obstacles(run, sight, reboots=request.reboots),
        )

    @handles(api.PATCH_BEGIN)
    async def begin(self, request: api.PatchBeginRequest, call: Call) -> api.Empty:
        """Begin a run, or take the one that has begun over. Raises: Conflict."""
        driver = require(request.driver, "the id of the command")[:_TEXT_CHARS_MAX]
        async with self._changing:
            sight = await self._sight()
            run = self._begun() or self._new_run(sight)
            if obstacles := self._obstacles(run, sight, reboots=request.reboots):
                raise Conflict(f"nothing was patched: {obstacles[0]}")
            await self._store(replace(run, driver=driver, reboots=request.reboots, failure=""))
        return api.Empty(index=self._context.state.index)

    @handles(api.PATCH_ADVANCE)
    async def advance(self, request: api.PatchAdvanceRequest, call: Call) -> api.PatchStep:
        """What the command does next. Raises: Conflict."""
        until_s = self._context.clock.mono_s() + min(_WAIT_S, call.timeout_s / 2)
        while True:
            step = await self._advance(request)
            is_same = step.action is api.PatchAction.WAIT and step.text == request.awaited
            if not is_same or self._context.clock.mono_s() > until_s:
                return step
            await asyncio.sleep(_POLL_S)

    async def _advance(self, request: api.PatchAdvanceRequest) -> api.PatchStep:
        async with self._changing:
            sight = await self._sight()
            stored = self._stored()
            if stored is None or stored.driver != request.driver:
                raise Conflict("another `encamp cluster patch` has taken this run over, or has ended it")
            run, step = patch_steps.advance(stored, sight, request.exit_code)
            # a finished run stays, for a command that has missed the response
            run = run or replace(stored, pending=(), turn=None)
            if run != stored:
                await self._store(run)
        # a machine may have been renamed since the plan
        if step.action is api.PatchAction.RUN and (obstacles := self._obstacles(run, sight, reboots=False)):
            raise Conflict(obstacles[0])
        return step

    @handles(api.PATCH_CANCEL)
    async def cancel(self, request: api.Write, call: Call) -> api.PatchStep:
        """Forget the run, and name the machine that it has drained."""
        async with self._changing:
            run, sight = self._stored(), await self._sight()
            if run is not None:
                await self._store(None)
        turn = run.turn if run is not None else None
        for machine in sight.machines:
            if turn is not None and machine.id == turn.machine_id:
                return patch_steps.step_for(turn, machine, api.PatchAction.RELEASE)
        return api.PatchStep(action=api.PatchAction.DONE)

    def _stored(self) -> Patching | None:
        run: Patching | None = self._context.state.table("patching").get("")
        return run

    def _begun(self) -> Patching | None:
        run = self._stored()
        if run is None or not run.pending:
            return None
        is_forgotten = run.turn is None and self._context.clock.now_ns() > run.updated_ns + _FORGOTTEN_NS
        return None if is_forgotten else run

    def _new_run(self, sight: patch_steps.Sight) -> Patching:
        pending = tuple(machine.id for machine in sight.machines if machine.is_up)
        return Patching(driver="", pending=pending, excused=tuple(sorted(sight.unwell)))

    def _machines_of(self, run: Patching, sight: patch_steps.Sight) -> list[patch_steps.Standing]:
        current = run.turn.machine_id if run.turn is not None else ""
        return sorted(patch_steps.in_order(sight.machines, run.pending), key=lambda each: each.id != current)

    def _obstacles(self, run: Patching, sight: patch_steps.Sight, *, reboots: bool) -> tuple[str, ...]:
        found = tuple(patch_plans.obstacles(self._machines_of(run, sight), reboots=reboots))
        if sight.unhealthy_servers and not run.driver:
            names = some_names(sight.unhealthy_servers)
            return (f"the server {names} is not healthy; see `encamp cluster status`", *found)
        return found

    async def _store(self, run: Patching | None) -> None:
        now_ns = self._context.clock.now_ns()
        await self._context.propose(PatchingPut(time_ns=now_ns, run=run and replace(run, updated_ns=now_ns)))

    def _tied(self, node_id: str) -> set[tuple[str, str]]:
        fleet = self._leader().volumes.planner().fleet
        return {job.key for job in tied_jobs(self._context.state, fleet, node_id)}

    async def _sight(self) -> patch_steps.Sight:
        health = await self._context.health_of_jobs()
        state, servers = self._context.state, self._leader().autopilot.health()
        voters = sum(server.voter for server in servers)
        boots = {each.record.id: each.boot_id for each in self._pool()} | {self._log.server_id: self._boot_id}
        unwell = {
            key: str(each.health)
            for key, each in health.items()
            if each.health not in _WELL
            and (job := state.job(*key))
            and job.type in (JobType.SERVICE, JobType.SYSTEM)
        }
        for key in (key for key, each in health.items() if each.health is JobHealth.REVERTED):
            if (reverted := state.job(*key)) and is_behind(reverted, state.alloc_outlines(*key)):
                unwell[key] = "being rolled back"
        return patch_steps.Sight(
            now_ns=self._context.clock.now_ns(),
            machines=[
                patch_plans.standing_of(each, voters, boots) for each in removal.all_machines(state, servers)
            ],
            unhealthy_servers=sorted(server.name for server in servers if not server.healthy),
            unwell=unwell,
            leaving=lambda node_id: patch_plans.leaving(state, node_id, self._tied(node_id)),
            staying=lambda node_id: patch_plans.staying(state, node_id, self._tied(node_id)),
        )
