"""What a `FullPurge` would delete, and how far it has come. Pure."""

import hashlib
import shlex
from collections.abc import Iterator

from daemon.api.volumes import JobVolumesResponse, PurgeProgressResponse
from daemon.model.base import NS_PER_S
from daemon.model.job import Job, TaskGroup
from daemon.model.releases.encrypted_env import value_keys, value_names
from daemon.model.releases.purges import FullPurge
from daemon.model.storage.volume import DELETING, DynamicVolume
from daemon.model.wording import some_names
from daemon.server.controllers.volumes.ownership import volumes_of_job
from daemon.server.controllers.volumes.placement import out_of_reach
from daemon.state.state import State

#: for a node to learn of a step, and to report it.
_MARGIN_NS = 120 * NS_PER_S


def plan_of(state: State, namespace: str, job_id: str) -> JobVolumesResponse:
    job = state.job(namespace, job_id)
    volumes = tuple(volumes_of_job(state, namespace, job_id))
    holders = state.versions_with_values(namespace, job_id)[:1]
    overrides = state.env_overrides(namespace, job_id)
    has_results = any(state.result(alloc.id) for alloc in state.alloc_outlines(namespace, job_id))
    facts = (
        job.create_index if job is not None else 0,
        sorted(row.volume.id for row in volumes if not row.why_kept),
        sorted(value_keys(holders)),
        [override.value_id for override in overrides],
        has_results,
    )
    names = {override.name for override in overrides}.union(*map(value_names, holders))
    return JobVolumesResponse(
        index=state.index,
        volumes=volumes,
        job_exists=job is not None,
        has_results=has_results,
        values=tuple(sorted(names)),
        is_begun=(namespace, job_id) in state.table("full_purges"),
        id=hashlib.sha256(repr(facts).encode()).hexdigest()[:16],
    )


def launches_of(state: State, namespace: str, job_id: str) -> Iterator[Job]:
    """The jobs that a periodic or parameterized one has launched, and theirs. The parent may be gone."""
    children = state.children(namespace, job_id)
    for launch_id in children.ids if children is not None else ():
        if (launch := state.job(namespace, launch_id)) is not None:
            yield launch
            yield from launches_of(state, namespace, launch_id)


def awaited(state: State, purge: FullPurge) -> str:
    """What must end before the job is removed; "": nothing."""
    family = [*launches_of(state, *purge.key), *state.runs_of(*purge.key)]
    keys = (purge.key, *(job.key for job in family))
    live = sum(not alloc.client_terminal for key in keys for alloc in state.allocs_by_job(*key, brief=True))
    if live:
        return f"{live} allocations to stop" if live > 1 else "1 allocation to stop"
    if state.children(*purge.key) is not None:
        return "its launches to be purged"
    for volume in _volumes_left(state, purge):
        if volume.operation is not None and volume.step:
            return f'the {volume.operation.kind} of the volume "{volume.name}" to end'
    return ""


def progress_of(state: State, namespace: str, job_id: str) -> PurgeProgressResponse:
    purge: FullPurge | None = state.table("full_purges").get((namespace, job_id))
    if purge is None:
        failure = f'job "{job_id}" is not being purged; a submission cancels a purge'
        return PurgeProgressResponse(index=state.index, failures=(failure,))
    if not purge.removed_ns:
        job = state.job(namespace, job_id)
        stop_ns = max(map(_stop_ns, job.task_groups), default=0) if job is not None else 0
        waits_for = awaited(state, purge) or "the job to be removed"
        return PurgeProgressResponse(index=state.index, waits_for=waits_for, patience_ns=stop_ns + _MARGIN_NS)
    failures = {volume.id: _failure(state, purge, volume) for volume in _volumes_left(state, purge)}
    deleting = sorted({volume.name for volume in _volumes_left(state, purge) if not failures[volume.id]})
    return PurgeProgressResponse(
        index=state.index,
        waits_for=f"the nodes to delete {some_names(deleting)}" if deleting else "",
        patience_ns=_MARGIN_NS,
        failures=tuple(filter(None, failures.values())),
    )


def _volumes_left(state: State, purge: FullPurge) -> list[DynamicVolume]:
    return [volume for volume in state.volumes.all() if volume.id in purge.volume_ids]


def _failure(state: State, purge: FullPurge, volume: DynamicVolume) -> str:
    if volume.state != DELETING:
        again = f"encamp job stop -purge -volumes {shlex.quote(purge.job_id)}"
        return f'the volume "{volume.name}" was kept, because it was needed meanwhile; `{again}` says by whom'
    why = volume.state_description or out_of_reach(state, volume)
    return (
        why
        and f'the volume "{volume.name}" is not deleted yet: {why}; see `encamp volume status {volume.id[:8]}`'
    )


def _stop_ns(group: TaskGroup) -> int:
    delays = (task.shutdown_delay_ns + task.pre_stop_ns + task.kill_timeout_ns for task in group.tasks)
    return (group.shutdown_delay_ns or 0) + sum(delays)
