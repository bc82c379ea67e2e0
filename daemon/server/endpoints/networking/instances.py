"""Alloc.Instances: where a forwarded connection can go, for a caller who may not read the job."""

import shlex

from daemon.api import catalog as api
from daemon.health.availability import Assessor, Purpose
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.job import Job, TaskGroup
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import find, find_job, namespace_of

#: a client tries no more than a few.
_LISTED_MAX = 100


class InstanceEndpoints(Endpoints):
    @handles(api.ALLOC_INSTANCES)
    async def instances(self, request: api.InstancesRequest, call: Call) -> api.InstancesResponse:
        """The running allocations of a group, or the one that is named."""
        state = self._context.state
        namespace = namespace_of(request.namespace)
        if request.alloc_id:
            alloc = find(state, "allocation", request.alloc_id, namespace.__eq__)
            if alloc.client_terminal:
                raise NotFound(f"allocation {alloc.id[:8]} has ended; JOB/GROUP follows its replacements")
            return api.InstancesResponse(instances=(_instance(alloc, is_available=True),))
        job = find_job(state, namespace, request.job_id)
        if job.stop:
            raise NotFound(f'job "{job.id}" is stopped; `encamp job start {shlex.quote(job.id)}` starts it')
        group = _group(job, request.group)
        assessor = Assessor(state, job, group, Purpose.HEALTH, self._context.clock.now_ns())
        ranked = []
        for outline in state.alloc_outlines(*job.key):
            is_running = outline.client_status is ClientStatus.RUNNING and not outline.terminal
            if outline.task_group == group.name and is_running and not state.databases.is_standby(outline):
                gets_traffic = job.type is JobType.SYSTEM or not outline.is_canary
                is_available = gets_traffic and assessor.of(outline).is_serving
                ranked.append((is_available, outline.create_index, outline.id))
        instances = [
            _instance(find(state, "allocation", alloc_id), is_available=is_available)
            for is_available, _, alloc_id in sorted(ranked, reverse=True)[:_LISTED_MAX]
        ]
        return api.InstancesResponse(index=state.table_index("allocs"), instances=tuple(instances))


def _group(job: Job, name: str) -> TaskGroup:
    """Raises: NotFound, InvalidInput."""
    groups = [group for group in job.task_groups if name in ("", group.name)]
    if len(groups) == 1:
        return groups[0]
    choices = ", ".join(f"{job.id}/{group.name}" for group in job.task_groups)
    if name:
        raise NotFound(f'job "{job.id}" has no group "{name}"; it has {choices}')
    raise InvalidInput(f'job "{job.id}" has several groups; choose one of {choices}')


def _instance(alloc: Allocation, *, is_available: bool) -> api.RunningInstance:
    return api.RunningInstance(alloc_id=alloc.id, node_name=alloc.node_name, is_available=is_available)
