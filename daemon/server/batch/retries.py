"""What `encamp job retry` runs again. Pure."""

import shlex

from msgspec.structs import replace

from daemon.api.batch import JobRetryRequest
from daemon.health.batch import is_unfinished
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobStatus, JobType
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.releases.env_overrides import with_overrides
from daemon.model.runs.completion import counted_version, did_its_work
from daemon.model.runs.job_kinds import is_parent
from daemon.state.state import State

_BATCH = (JobType.BATCH, JobType.SYSBATCH)


def failed_jobs(state: State, job: Job) -> list[Job]:
    """The job itself, or its failed launches. Raises: InvalidInput, Conflict."""
    quoted = shlex.quote(job.id)
    if job.type not in _BATCH:
        raise InvalidInput(f'job "{job.id}" is a {job.type} job; `encamp job restart {quoted}` restarts it')
    if not is_parent(job):
        if job.stop and not all(alloc.client_terminal for alloc in state.allocs_by_job(*job.key)):
            # a task may still finish its work, which would then be done twice
            raise Conflict(f'job "{job.id}" is still stopping; try again when its tasks have ended')
        if not _lacks_work(state, job):
            raise Conflict(f'job "{job.id}" has nothing that has failed', reason="nothing_failed")
        return [job]
    children = state.children(*job.key)
    launches = filter(
        None, (state.job(job.namespace, id_) for id_ in sorted(children.ids if children else ()))
    )
    failed = [launch for launch in launches if not launch.stop and _lacks_work(state, launch)]
    if not failed:
        raise Conflict(f'job "{job.id}" has no failed launch that is still kept', reason="nothing_failed")
    return failed


def later_steps(state: State, retried: list[Job]) -> list[Job]:
    """The jobs that have given up on these, directly or through others; each after those that it waits for."""
    namespace = retried[0].namespace
    waiting = [
        job
        for job in state.jobs()
        if job.namespace == namespace and job.has_dependencies and job.type in _BATCH and job.run is None
    ]
    known = {job.id for job in retried}
    ended = [
        job for job in waiting if job.status is JobStatus.DEAD and not job.stop and _has_given_up(state, job)
    ]
    steps: list[Job] = []
    while following := [job for job in ended if job.id not in known and _awaited_jobs(job) & known]:
        steps += following
        known.update(job.id for job in following)
    return steps


def _has_given_up(state: State, job: Job) -> bool:
    evals = (evaluation for evaluation in state.evals_by_job(*job.key) if evaluation.abandoned)
    return any(evaluation.job_modify_index == job.job_modify_index for evaluation in evals)


def _awaited_jobs(job: Job) -> set[str]:
    return {dependency.job for group in job.task_groups for dependency in job.dependencies(group)}


def _counted(state: State, job: Job) -> list[Allocation]:
    return [alloc for alloc in state.allocs_by_job(*job.key) if alloc.job_version == counted_version(job)]


def _failed(allocs: list[Allocation]) -> list[Allocation]:
    return [
        alloc for alloc in allocs if alloc.client_status is ClientStatus.FAILED and not alloc.next_allocation
    ]


def _lacks_work(state: State, job: Job) -> bool:
    """Whether some of it has failed, or it has ended without having done all."""
    allocs = _counted(state, job)
    if _failed(allocs):
        return True
    if job.status is not JobStatus.DEAD and not job.stop:
        return False
    if job.type is JobType.SYSBATCH:
        return job.stop or is_unfinished(state, job)
    done = {alloc.name for alloc in allocs if did_its_work(alloc)}
    return len(done) < sum(group.count for group in job.task_groups)


def changed(state: State, job: Job, request: JobRetryRequest) -> Job:
    """The job with the request's limits and folder; itself, if that has none. Raises: InvalidInput."""
    if request.memory_mb:
        job = _with_memory(state, job, request.memory_mb)
    if request.timeout_ns or request.max_running:
        job = _with_limits(state, job, request)
    if not request.upload:
        return job
    if not job.has_workspace:
        raise InvalidInput(f'job "{job.id}" has no workspace that an upload could replace')
    return job.with_tasks(
        lambda _, task: replace(
            task, workspace=task.workspace and replace(task.workspace, upload=request.upload)
        )
    )


def with_values_of_parent(state: State, job: Job) -> Job:
    """A launch may have failed for a value that `env set` has given its parent since."""
    parent = state.job(job.namespace, job.values_of or job.parent_id) if job.run is None else None
    if parent is None or parent.env_overrides == job.env_overrides:
        return job
    return replace(with_overrides(job, parent.env_overrides), values_of=parent.value_owner_id)


def _with_limits(state: State, job: Job, request: JobRetryRequest) -> Job:
    """For the groups that have failed. If none has, as after a stop, for all."""
    failed = {alloc.task_group for alloc in _failed(_counted(state, job))}

    def limited(group: TaskGroup) -> TaskGroup:
        if failed and group.name not in failed:
            return group
        timeout_ns = request.timeout_ns or group.max_run_duration_ns
        return replace(
            group, max_run_duration_ns=timeout_ns, max_running=request.max_running or group.max_running
        )

    return replace(job, task_groups=tuple(map(limited, job.task_groups)))


def _with_memory(state: State, job: Job, memory_mb: int) -> Job:
    """The job, with this memory for the tasks that have failed. If none has, as after a stop, for all main tasks."""
    failed = {
        (alloc.task_group, name)
        for alloc in _failed(_counted(state, job))
        for name, task in alloc.task_states.items()
        if task.failed
    }

    def resized(group: TaskGroup, task: Task) -> Task:
        is_meant = (group.name, task.name) in failed if failed else task.lifecycle is None
        if not is_meant:
            return task
        limit_mb = task.resources.memory_max_mb
        resources = replace(
            task.resources, memory_mb=memory_mb, memory_max_mb=0 if 0 < limit_mb < memory_mb else limit_mb
        )
        return replace(task, resources=resources)

    return job.with_tasks(resized)
