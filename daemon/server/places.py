"""Whether work may be accepted: its namespace and node pool exist, and it keeps to the namespace's limits. Pure.

Theory: limits are checked when somebody asks for new work. A new limit stops nothing, and the servers go on replacing
allocations and launching periodic jobs. No message names a namespace or a pool that the caller may not read.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from daemon.api.rights import Rights
from daemon.jobspec.rules.limits import check_limits, pool_refusal, priority_refusal
from daemon.model.errors import InvalidInput
from daemon.model.job import Job
from daemon.model.scopes import ALL, Namespace
from daemon.model.storage.volume import MKDIR, DynamicVolume
from daemon.server.context import ServerContext
from daemon.state.state import State

_MISSING = ("namespace: nonexistent", "node_pool: nonexistent")


def marked(state: State, job: Job) -> Job:
    """The job with the mark by which schedulers and nodes know that its namespace is restricted."""
    space = state.scopes.namespace(job.namespace)
    return replace(job, restricted=space.restricted if space is not None else None)


def check_places(state: State, job: Job, rights: Rights, *, is_stored: bool = False) -> list[str]:
    """All reasons why the job may not run where it asks to. `is_stored`: it is the current version."""
    space = state.scopes.namespace(job.namespace)
    if space is None:
        known = ", ".join(filter(rights.has_any, state.scopes.namespaces())) or "none that you may use"
        # programs match on "nonexistent namespace" and "nonexistent node pool"
        return [f"namespace: nonexistent namespace {job.namespace!r}; there are: {known}"]
    problems = beyond_limits(state, job, space, is_stored=is_stored)
    if state.scopes.node_pool(job.node_pool) is None and not pool_refusal(space, job.node_pool):
        pools = (each for each in state.scopes.node_pools() if rights.has("read-node-pool", each))
        known = ", ".join(each for each in pools if not pool_refusal(space, each)) or "none that you may read"
        problems.append(f"node_pool: nonexistent node pool {job.node_pool!r}; there are: {known}")
    return problems


def beyond_limits(state: State, job: Job, space: Namespace, *, is_stored: bool) -> list[str]:
    """What the job uses, and the namespace does not allow. An upgrade adds no limit to a job that does not change."""
    is_exempt = is_stored and job.restricted is None
    problems = [str(each) for each in check_limits(job, space, is_exempt=is_exempt)]
    if space.restricted:
        problems += _host_paths(state, job)
        problems += _unconfined_binds(job)
    if space.restricted and not is_exempt:
        problems += memory_beyond_quota(state, job)
    return problems


def exempt_jobs(state: State, rights: Rights) -> tuple[str, ...]:
    """The jobs that the caller may list, and that predate some limits of their restricted namespaces."""
    spaces = filter(None, map(state.scopes.namespace, state.scopes.namespaces()))
    restricted = {space.name for space in spaces if space.restricted and rights.has("list-jobs", space.name)}
    jobs = (job for job in state.jobs() if job.namespace in restricted) if restricted else ()
    return tuple(f"{job.id}@{job.namespace}" for job in jobs if job.restricted is None and not job.parent_id)


def memory_beyond_quota(state: State, job: Job) -> Iterator[str]:
    """The tasks that may use more memory than a whole quota has, because it does not limit `memory_max`."""
    quota = state.scopes.quota_of(job.namespace)
    if quota is None or "memory" not in quota.limits or "memory_max" in quota.limits:
        return
    most = quota.limits["memory"]
    for task in (task for group in job.task_groups for task in group.tasks):
        if not 0 <= task.resources.memory_max_mb <= most:
            yield (
                f'task "{task.name}": memory_max = {task.resources.memory_max_mb} exceeds the {most} MB of memory in '
                f'quota "{quota.name}"; set at most {most}, or give the quota a memory_max'
            )


def require_priority(context: ServerContext, namespace: str, priority: int, what: str) -> None:
    """For the priority that a request gives to an evaluation or a launch. Raises: InvalidInput."""
    if not 0 <= priority <= context.job_max_priority:
        raise InvalidInput(
            f"{what} must be between 1 and {context.job_max_priority} inclusively, not {priority}"
        )
    space = context.state.scopes.namespace(namespace)
    if space is not None and (why := priority_refusal(space, priority)):
        raise refusal(f"{what} was refused", [why], [why])


def refusal(what: str, problems: list[str], of_places: list[str]) -> InvalidInput:
    """The error for work that is not accepted. Of `of_places`, the audit log records all but typing errors."""
    limits = [each for each in of_places if not each.startswith(_MISSING)]
    return InvalidInput(f"{what}: " + "; ".join(problems), problems=problems, limits=limits)


def _unconfined_binds(job: Job) -> Iterator[str]:
    """A node confines them only for a version that is marked as restricted."""
    for group in job.task_groups:
        if group.has_bind_mounts and not job.restricted:
            yield (
                f'group "{group.name}": a bind mount in a restricted namespace needs a version that was submitted '
                "after the restriction; run the job again"
            )


def _host_paths(state: State, job: Job) -> Iterator[str]:
    """Such volumes exist only if they are older than the restriction."""
    sources = {
        volume.source.partition("[")[0] for group in job.task_groups for volume in group.volumes.values()
    }
    volumes = (each for each in state.volumes.all() if each.namespace == job.namespace) if sources else ()
    for name in sorted(
        sources & {each.name.partition("[")[0] for each in volumes if each.plugin_id != MKDIR}
    ):
        yield f'volume "{name}": a restricted namespace allows only dynamic volumes of the plugin {MKDIR}'


def require_places(state: State, job: Job, rights: Rights, what: str) -> None:
    """For more work from a stored version, which may be older than a limit. Raises: InvalidInput."""
    current = state.job(*job.key)
    if problems := check_places(
        state, job, rights, is_stored=current is not None and current.version == job.version
    ):
        raise refusal(f"job {job.id!r} was not {what}", problems, problems)


def limited_volume(state: State, space: Namespace, wanted: DynamicVolume) -> DynamicVolume:
    """A new volume, with the pool in which it must be placed. Raises: InvalidInput, if the namespace forbids it."""
    node = state.node(wanted.node_id)
    pool = wanted.node_pool or (node.node_pool if node is not None else space.default_pool)
    why = pool_refusal(space, pool) if pool_refusal(space, ALL) else ""
    if space.restricted and (wanted.host_path or wanted.plugin_id != MKDIR):
        why = f"namespace {space.name!r} is restricted: it allows no host path, and only the plugin {MKDIR}"
    if why:
        raise refusal(f'volume "{wanted.name}" was refused', [why], [why])
    return replace(wanted, node_pool=pool)
