"""Decides which volumes are deleted together with a job. Pure.

Theory: only a record proves that a job has created a volume: the volume's `owner`. It outlasts the job, so an
interrupted purge can be repeated.
"""

from daemon.api.volumes import JobVolume
from daemon.model.job import Job
from daemon.model.storage.volume import DELETING, DynamicVolume
from daemon.server.controllers.volumes.placement import out_of_reach
from daemon.state.state import State


def volumes_of_job(state: State, namespace: str, job_id: str) -> list[JobVolume]:
    """The volumes that the job has created or uses, with the copies that moves and restores have left of them."""
    named = {volume.name for volume in _named_by(state, state.job(namespace, job_id))}
    named |= {binding.volume for binding in state.volumes.bindings(namespace, job_id)}
    in_namespace = [volume for volume in state.volumes.all() if volume.namespace == namespace]
    other_users = state.volumes.other_users(namespace, job_id)
    rows = []
    for volume in in_namespace:
        name = _name(volume)
        is_created = _is_created_by(volume, job_id, named)
        if not is_created and name not in named:
            continue
        why_kept = ""
        if name in other_users:
            why_kept = f'job "{other_users[name]}" names it too'
        elif not is_created:
            why_kept = "nothing shows that this job has created it"
        node = state.node(volume.node_id)
        rows.append(
            JobVolume(
                volume=volume,
                node_name=node.name if node is not None else "",
                why_kept=why_kept,
                obstacle=_obstacle(state, volume),
            )
        )
    return rows


def _name(volume: DynamicVolume) -> str:
    return volume.copy_of or volume.name


def _named_by(state: State, job: Job | None) -> tuple[DynamicVolume, ...]:
    """The volumes that any kept version of the job refers to."""
    return state.volumes.of_job(*state.job_versions(*job.key)) if job is not None else ()


def _is_created_by(volume: DynamicVolume, job_id: str, named: set[str]) -> bool:
    """Anybody can give a volume a name like those that encamp makes, so a name counts only if the job uses it."""
    return volume.owner == job_id and (bool(volume.mounted_at) or _name(volume) in named)


def _obstacle(state: State, volume: DynamicVolume) -> str:
    if volume.operation is not None and volume.step:
        return f"it is busy with a {volume.operation.kind}"
    return "" if volume.state == DELETING else out_of_reach(state, volume)
