"""Whether work may be accepted: its namespace and node pool exist, and it keeps to the namespace's limits. Pure.

Theory: limits are checked when somebody asks for new work. A new limit stops nothing, and the servers go on replacing
allocations and launching periodic jobs. No message names a namespace or a pool that the caller may not read.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from daemon.api.rights import Rights
from daemon.jobspec.rules.limits import check_limits, pool_refusal
from daemon.model.errors import InvalidInput
from daemon.model.job import Job
from daemon.model.scopes import ALL, Namespace
from daemon.model.volume import MKDIR, DynamicVolume
from daemon.state.state import State


def check_places(state: State, job: Job, rights: Rights) -> list[str]:
    """All reasons why the job may not run where it asks to."""
    space = state.scopes.namespace(job.namespace)
    if space is None:
        known = ", ".join(filter(rights.has_any, state.scopes.namespaces())) or "none that you may use"
        # programs match on "nonexistent namespace" and "nonexistent node pool"
        return [f"namespace: nonexistent namespace {job.namespace!r}; there are: {known}"]
    problems = beyond_limits(state, job, space)
    if state.scopes.node_pool(job.node_pool) is None and not pool_refusal(space, job.node_pool):
        pools = (each for each in state.scopes.node_pools() if rights.has("read-node-pool", each))
        known = ", ".join(each for each in pools if not pool_refusal(space, each)) or "none that you may read"
        problems.append(f"node_pool: nonexistent node pool {job.node_pool!r}; there are: {known}")
    return problems


def beyond_limits(state: State, job: Job, space: Namespace) -> list[str]:
    """What the job uses, and the namespace does not allow."""
    problems = [str(each) for each in check_limits(job, space)]
    if space.restricted:
        problems += _host_paths(state, job)
    return problems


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
    if problems := check_places(state, job, rights):
        raise InvalidInput(f"job {job.id!r} was not {what}: " + "; ".join(problems), problems=problems)


def limited_volume(state: State, space: Namespace, wanted: DynamicVolume) -> DynamicVolume:
    """A new volume, with the pool in which it must be placed. Raises: InvalidInput, if the namespace forbids it."""
    node = state.node(wanted.node_id)
    pool = wanted.node_pool or (node.node_pool if node is not None else space.default_pool)
    why = pool_refusal(space, pool) if pool_refusal(space, ALL) else ""
    if space.restricted and (wanted.host_path or wanted.plugin_id != MKDIR):
        why = f"namespace {space.name!r} is restricted: it allows no host path, and only the plugin {MKDIR}"
    if why:
        raise InvalidInput(f'volume "{wanted.name}" was refused: {why}')
    return replace(wanted, node_pool=pool)
