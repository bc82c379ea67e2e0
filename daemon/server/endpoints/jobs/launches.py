"""Job.Dispatch and Periodic.Force: launches on demand."""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.model.enums import Trigger
from daemon.model.errors import InvalidInput
from daemon.model.job import Job
from daemon.rpc.dispatch import Call, handles
from daemon.server.controllers.launches.parameterized import check_dispatch, dispatched_child
from daemon.server.controllers.launches.periodic import Due
from daemon.server.endpoints.base import Endpoints
from daemon.server.places import marked, require_places, require_priority
from daemon.state.changes import Launched
from daemon.state.commands import JobDispatch


class LaunchEndpoints(Endpoints):
    """Handlers of Job.Dispatch and Periodic.Force."""

    @handles(api.JOB_DISPATCH)
    async def dispatch(self, request: api.JobDispatchRequest, call: Call) -> api.JobDispatchResponse:
        """Launch a parameterized job with payload and meta."""
        self._context.admit_new_work("the dispatch")
        parent: Job = call.target
        check_dispatch(parent, request)
        require_places(self._context.state, parent, call.rights, "dispatched")
        require_priority(self._context, parent.namespace, request.priority, "the priority")
        now = self._context.clock.now_ns()
        child = dispatched_child(
            parent, request, now, self._context.clock.wall_ns(), self._context.ids.new()[:8]
        )
        child = replace(child, submitted_by=self._context.who(call))
        if parent.restricted is not None:
            child = marked(self._context.state, child)
        evaluation = None
        if child.periodic is None:
            evaluation = self._context.evaluation(child, Trigger.JOB_REGISTER)
        changes = await self._context.propose(JobDispatch(time_ns=now, child=child, evaluation=evaluation))
        launched = changes.result_as(Launched)
        return api.JobDispatchResponse(
            index=changes.index,
            dispatched_job_id=launched.job_id,
            eval_id=launched.eval_id,
            eval_create_index=launched.create_index if launched.eval_id else 0,
            job_create_index=launched.create_index,
            existing=launched.existing,
        )

    @handles(api.PERIODIC_FORCE)
    async def force(self, request: api.PeriodicForceRequest, call: Call) -> api.PeriodicForceResponse:
        """Launch a periodic job now, or a group that has a schedule."""
        self._context.admit_new_work("the launch")
        parent: Job = call.target
        _check_forcible(parent, request.group)
        if parent.stop:
            raise InvalidInput(f"job {parent.id!r} is stopped; run it again first")
        require_places(self._context.state, parent, call.rights, "launched")
        due = Due(self._context.clock.wall_ns(), 0)
        if request.group:
            changes = await self._leader().schedules.propose(parent, request.group, due, forced=True)
        else:
            changes = await self._leader().launches.propose(parent, due, forced=True)
        launched = changes.result_as(Launched)
        return api.PeriodicForceResponse(
            index=changes.index,
            job_id=launched.job_id,
            eval_id=launched.eval_id,
            eval_create_index=launched.create_index if launched.eval_id else 0,
            existing=launched.existing,
        )


def _check_forcible(job: Job, group_name: str) -> None:
    """Raises: InvalidInput."""
    is_periodic = job.periodic is not None and job.parameterized_job is None
    if group_name in job.schedules or (is_periodic and not group_name):
        return
    if job.schedules:
        choices = ", ".join(f"{job.id}/{name}" for name in job.schedules)
        raise InvalidInput(f"name a group that has a schedule: {choices}")
    if is_periodic:
        raise InvalidInput(f"job {job.id!r} is launched as a whole; leave out the group")
    raise InvalidInput(f"job {job.id!r} is not periodic: there is nothing to force", reason="not_periodic")
