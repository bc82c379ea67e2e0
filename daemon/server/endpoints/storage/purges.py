"""HostVolume.*Purge*: deletes a job with its data, as daemon/model/releases/purges.py explains."""

from daemon.api import catalog as api
from daemon.api.base import Empty, IdQuery
from daemon.api.consequences import purge_obstacle
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict
from daemon.model.releases.purges import FullPurge
from daemon.model.runs.job_kinds import is_parent
from daemon.rpc.dispatch import Call, handles, require
from daemon.server.controllers.volumes.purge_plans import plan_of, progress_of
from daemon.server.endpoints.base import Endpoints, blocks_on
from daemon.server.queries import namespace_of
from daemon.state.commands import FullPurgeBegin


class PurgeEndpoints(Endpoints):
    """The handlers."""

    @handles(api.VOLUME_PLAN_PURGE)
    async def plan(self, request: IdQuery, call: Call) -> api.JobVolumesResponse:
        """What would go with the job `id`, which may be gone already. Raises: Conflict, PermissionDenied."""
        namespace = namespace_of(request.namespace)
        _require_rights(call, namespace)
        if refusal := self._context.state.releases(namespace, request.id).purge_refusal:
            raise refusal
        return plan_of(self._context.state, namespace, request.id)

    @handles(api.VOLUME_PURGE)
    async def purge(self, request: api.PurgeRequest, call: Call) -> Empty:
        """Begin what the plan has shown. Raises: Conflict, PermissionDenied."""
        context = self._context
        context.admit("the purge", stopping=True)
        namespace = namespace_of(request.namespace)
        _require_rights(call, namespace)
        plan = plan_of(context.state, namespace, require(request.id, "a job id"))
        if plan.id != require(request.plan_id, "the id of the purge's plan"):
            if plan.is_begun:
                return Empty(index=plan.index)  # an earlier request has come further meanwhile
            raise Conflict(
                f'nothing was deleted, because job "{request.id}", its values or its volumes have changed since '
                "they were listed; try again"
            )
        if obstacle := purge_obstacle(plan):
            raise Conflict(obstacle)
        job = context.state.job(namespace, request.id)
        is_evaluated = job is not None and not is_parent(job)
        command = FullPurgeBegin(
            time_ns=context.clock.now_ns(),
            purge=FullPurge(
                namespace=namespace,
                job_id=request.id,
                volume_ids=tuple(row.volume.id for row in plan.volumes if not row.why_kept),
                no_shutdown_delay=request.no_shutdown_delay,
            ),
            enforce_index=job.job_modify_index if job is not None else 0,
            submitted_by=context.who(call),
            user_name=context.name_of(call),
            evaluation=context.evaluation(job, Trigger.JOB_DEREGISTER) if job and is_evaluated else None,
        )
        return Empty(index=(await context.propose(command)).index)

    @handles(api.VOLUME_PURGE_PROGRESS)
    @blocks_on("jobs", "allocs", "volumes", "nodes")
    def progress(self, request: IdQuery, call: Call) -> api.PurgeProgressResponse:
        """What the purge of the job `id` waits for, or how it has ended."""
        return progress_of(self._context.state, namespace_of(request.namespace), request.id)


def _require_rights(call: Call, namespace: str) -> None:
    for capability in ("read-job", "host-volume-read", "deregister-job", "purge-job"):
        call.require(capability, namespace)
