"""Job.Restart: carries out the steps that `daemon/server/controllers/disruptions/restart.py` decides."""

import asyncio
import dataclasses

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.alloc import Allocation, DesiredTransition
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict, EncampError
from daemon.model.job import Job
from daemon.model.restart import ALL_AT_ONCE
from daemon.model.scheduling.disruption import Disruption
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.disruptions.restart import Member, Progress, Restart, progress_of
from daemon.server.controllers.disruptions.waits import Wait
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import find_job
from daemon.state.commands import AllocTransition

#: the longest time that a call waits for news, and how often it looks.
_WAIT_S = 2.0
_POLL_S = 0.25
#: nodes that are called at a time.
_CALLS_MAX = 64


class RestartEndpoints(Endpoints):
    """A batch begins only when a call arrives, never after it has waited: its client may be gone by then."""

    @handles(api.JOB_RESTART)
    async def restart(self, request: api.JobRestartRequest, call: Call) -> api.JobRestartResponse:
        """One step of a restart: wait for the current batch, or begin the next. Raises: InvalidInput, Conflict."""
        job: Job = call.target
        progress = progress_of(self._context.state, job, request)
        if request.skip_batch:
            return self._answer(replace(progress, batch=()))
        restart = self._refreshed(job, request, progress)
        if progress.batch:
            return await self._await_batch(restart)
        if failed := restart.replacements():
            return await self._replace(restart, failed)
        return await self._begin_batch(restart)

    def _refreshed(self, job: Job, request: api.JobRestartRequest, progress: Progress) -> Restart:
        job = find_job(self._context.state, *job.key)
        if job.stop:
            raise Conflict(f'job "{job.id}" was stopped during its restart')
        return Restart(self._context.state, job, request, progress, self._context.clock.now_ns())

    def _answer(self, progress: Progress) -> api.JobRestartResponse:
        return api.JobRestartResponse(
            index=self._context.state.index,
            cursor=progress.cursor,
            total=progress.total,
            remaining=len(progress.remaining),
            pending=tuple(member.alloc_id for member in progress.batch),
        )

    async def _await_batch(self, restart: Restart) -> api.JobRestartResponse:
        """Poll until a member of the current batch is no longer pending, or the wait is over."""
        until_s = self._context.clock.mono_s() + _WAIT_S
        status = restart.batch_status()
        while len(status.pending) == len(restart.progress.batch) and self._context.clock.mono_s() < until_s:
            await asyncio.sleep(_POLL_S)
            status = self._refreshed(restart.job, restart.request, restart.progress).batch_status()
        return replace(
            self._answer(replace(restart.progress, batch=() if status.failure else tuple(status.pending))),
            finished=tuple(status.finished),
            failure=status.failure,
            warnings=tuple(status.warnings),
        )

    async def _replace(self, restart: Restart, failed: list[Member]) -> api.JobRestartResponse:
        """Begin a batch of failed allocations, whose replacements skip their delay."""
        begun = tuple(member.alloc_id for member in failed)
        command = AllocTransition(
            time_ns=restart.now_ns,
            transitions=dict.fromkeys(begun, DesiredTransition(force_reschedule=True)),
            evaluations=(self._context.evaluation(restart.job, Trigger.ALLOC_FAILURE),),
        )
        await self._context.propose(command)
        remaining = tuple(id_ for id_ in restart.progress.remaining if id_ not in command.transitions)
        progress = replace(restart.progress, remaining=remaining, batch=tuple(failed))
        if restart.request.batch_size != ALL_AT_ONCE or not remaining:
            return replace(self._answer(progress), begun=begun)
        answer = await self._begin_batch(dataclasses.replace(restart, progress=progress))
        return replace(answer, begun=(*begun, *answer.begun))

    async def _begin_batch(self, restart: Restart) -> api.JobRestartResponse:
        """Restart as many of the remaining allocations as the batch size and the disruption budgets allow."""
        grants = self._leader().grants
        batch = restart.next_batch(grants.restart_budget)
        progress = replace(restart.progress, remaining=batch.remaining)
        allocs = [alloc for alloc, _ in batch.members]
        if not allocs:
            return replace(self._answer(progress), waiting=await self._await_budget(restart, batch.blocked))
        if not await grants.grant(allocs):
            return self._answer(restart.progress)
        begun = tuple(alloc.id for alloc in allocs)
        if replaced := [member for alloc, member in batch.members if restart.replaces(alloc)]:
            await self._reschedule(restart, replaced)
        staying = [alloc for alloc in allocs if not restart.replaces(alloc)]
        if failure := await self._restart_in_place(restart.request, staying):
            return replace(self._answer(replace(progress, batch=())), begun=begun, failure=failure)
        progress = replace(progress, batch=(*progress.batch, *(member for _, member in batch.members)))
        return replace(self._answer(progress), begun=begun)

    async def _await_budget(self, restart: Restart, groups: list[str]) -> str:
        """Record that these groups wait for their disruption budgets, and return the first one's reason.

        Sleeps briefly, because the client calls again as soon as it has the response.
        """
        reasons = []
        for group in groups:
            self._leader().waits.note(restart.job.key, group, Disruption.RESTART, restart.now_ns)
            wait = Wait(restart.job, group, Disruption.RESTART, restart.now_ns)
            reasons.append(wait.describe(restart.state, restart.now_ns))
        await asyncio.sleep(_WAIT_S / 2)
        return next(iter(reasons), "")

    async def _reschedule(self, restart: Restart, members: list[Member]) -> None:
        command = AllocTransition(
            time_ns=self._context.clock.now_ns(),
            transitions={member.alloc_id: restart.transition(member) for member in members},
            evaluations=(self._context.evaluation(restart.job, Trigger.ALLOC_STOP),),
        )
        await self._context.propose(command)

    async def _restart_in_place(self, request: api.JobRestartRequest, allocs: list[Allocation]) -> str:
        """Returns the first error, or ""."""
        calls = asyncio.Semaphore(_CALLS_MAX)

        async def restart(alloc: Allocation) -> str:
            order = api.AllocRestartRequest(id=alloc.id, task=request.task, all_tasks=request.all_tasks)
            try:
                async with calls:
                    # ask in this server's name: whoever may restart the job may also restart its allocations
                    await self._to_node.forward(
                        order, Call(api.ALLOC_RESTART, Caller(Role.LOCAL), target=alloc)
                    )
            except EncampError as error:
                return error.message
            return ""

        errors = await asyncio.gather(*map(restart, allocs))
        return next(filter(None, errors), "")
