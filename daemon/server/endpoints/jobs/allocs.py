"""Alloc.*: read and stop allocations."""

from collections.abc import Iterable, Sequence
from functools import partial

import msgspec

from daemon.api import catalog as api
from daemon.model.alloc import Allocation, DesiredTransition
from daemon.model.enums import ClientStatus, JobType, Trigger
from daemon.model.errors import NotFound
from daemon.rpc.dispatch import Call, handles
from daemon.scheduler.reconcile.reschedule import has_attempt
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import blocking, check_namespace, find, in_list, listed, page
from daemon.state.allocs.newest import Found, Wanted, index_of_key
from daemon.state.commands import AllocTransition


class AllocEndpoints(Endpoints):
    """Handlers of Alloc.*."""

    @handles(api.ALLOC_LIST)
    async def list(self, request: api.AllocListRequest, call: Call) -> api.AllocListResponse:
        """Allocations of a job, a node, an evaluation, or all; newest first."""
        state = self._context.state
        check_namespace(state, request, call)

        def read() -> api.AllocListResponse:
            found: Iterable[Found]
            if request.eval or request.node:
                found = self._of_eval_or_node(request, call)
            else:
                start = index_of_key(request.next_token) if request.next_token else None
                found = state.allocs_newest(start, _wanted(request, call), backwards=request.oldest_first)
            chosen = (each for each in found if each.id.startswith(request.prefix))
            taken, token = page(chosen, lambda each: each.key, request, backwards=request.oldest_first)
            # only the allocations of this page are built
            allocs = (each.make() for each in taken)
            rows = in_list(state, filter(None, allocs))
            versions = set()
            if request.whole:
                versions = {(row.namespace, row.job_id, row.job_version) for row in rows}
            return api.AllocListResponse(
                index=state.table_index("allocs"),
                allocations=rows,
                jobs=tuple(filter(None, (state.job_version(*each) for each in sorted(versions)))),
                next_token=token,
            )

        return await blocking(self._context, request, read, "allocs")

    def _of_eval_or_node(self, request: api.AllocListRequest, call: Call) -> Sequence[Found]:
        """Allocations of one evaluation or node: few enough to be sorted."""
        state = self._context.state
        if request.eval:
            allocs = state.allocs_by_eval(find(state, "evaluation", request.eval, call.may_see).id)
            wanted = _wanted(request, call)
        else:
            allocs = state.allocs_by_node(find(state, "node", request.node).id)
            wanted = _wanted(msgspec.structs.replace(request, namespace="*"), call)
        found = [
            Found(alloc.create_index, alloc.name, alloc.id, partial(state.alloc, alloc.id))
            for alloc in allocs
            if wanted(alloc.namespace, alloc.job_id)
        ]
        return sorted(found, key=lambda each: each.key, reverse=request.oldest_first)

    @handles(api.ALLOC_GET)
    async def get(self, request: api.IdQuery, call: Call) -> api.AllocResponse:
        """One allocation, with the job version that it runs."""
        id_ = call.target.id

        def read() -> api.AllocResponse:
            alloc = find(self._context.state, "allocation", id_)
            job = self._context.state.job_version(alloc.namespace, alloc.job_id, alloc.job_version)
            return api.AllocResponse(index=alloc.modify_index, allocation=alloc, job=job)

        return await blocking(self._context, request, read, ("allocs", id_))

    @handles(api.ALLOC_STOP)
    async def stop(self, request: api.AllocStopRequest, call: Call) -> api.EvalIdResponse:
        """Stop an allocation; the scheduler replaces it, unless it is a migration."""
        alloc: Allocation = call.target
        job = self._context.state.job(alloc.namespace, alloc.job_id)
        if job is None:
            raise NotFound(
                f"job not found: {alloc.job_id!r} of allocation {alloc.id} was purged; the allocation is "
                "already stopping"
            )
        evaluation = self._context.evaluation(job, Trigger.ALLOC_STOP)
        now_ns = self._context.clock.now_ns()
        uses_reschedule_policy = request.reschedule and job.type == JobType.BATCH
        is_out_of_attempts = uses_reschedule_policy and not has_attempt(job, alloc, now_ns)
        version = self._context.state.job_version(*job.key, alloc.job_version) or job
        group = version.group(alloc.task_group)
        is_running_migration = group is not None and group.once and not alloc.terminal
        transition = DesiredTransition(
            migrate=True,
            reschedule=uses_reschedule_policy,
            migrate_disable_placement=is_out_of_attempts or is_running_migration,
            no_shutdown_delay=request.no_shutdown_delay,
            by_user=True,
        )
        if job.type is JobType.BATCH and alloc.client_status is ClientStatus.FAILED:
            # nothing is left to stop, so only the replacement can be meant
            transition = DesiredTransition(force_reschedule=True)
        changes = await self._context.propose(
            AllocTransition(time_ns=now_ns, transitions={alloc.id: transition}, evaluations=(evaluation,))
        )
        return api.EvalIdResponse(index=changes.index, eval_id=evaluation.id, eval_create_index=changes.index)


def _wanted(request: api.AllocListRequest, call: Call) -> Wanted:
    """A filter for the jobs whose allocations are asked for."""
    is_listed = listed(request, call)
    return lambda namespace, job_id: request.job in ("", job_id) and is_listed(namespace)
