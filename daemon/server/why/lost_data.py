"""What helps a group whose data is on a lost node. Pure.

Theory: the scheduler suggests single changes, but to go on without lost data takes several, and no other change helps.
So these steps replace its suggestions.
"""

import shlex
from collections.abc import Iterator
from dataclasses import dataclass

from msgspec.structs import replace

from daemon.model.job import Job
from daemon.model.runs.job_kinds import is_system
from daemon.model.scheduling.metrics import AllocMetric
from daemon.model.storage.volume import DynamicVolume, VolumeKind, data_nodes
from daemon.scheduler.explain.explain import explain_metric
from daemon.state.state import State


@dataclass(frozen=True)
class _Lost:
    """Data on a lost node, in the volume of this name; "": in host paths."""

    node_id: str
    name: str
    record: DynamicVolume | None


def placement_lines(state: State, job: Job, group: str, metric: AllocMetric) -> list[str]:
    """Why a group has found no node, and what would help."""
    lost = _lost(state, job, group)
    if not lost:
        return explain_metric(job, metric)
    node_ids = sorted({each.node_id for each in lost})
    suggestions = [*_returns(state, node_ids), *_restores(state, job, lost), _without_data(state, job, lost)]
    return [
        *(_loss(state, node_id, lost) for node_id in node_ids),
        *explain_metric(job, replace(metric, nearest_miss=None, suggestions=tuple(suggestions))),
    ]


def _is_lost(state: State, node_id: str) -> bool:
    node = state.node(node_id)
    return node is None or node.lost


def _lost(state: State, job: Job, group: str) -> list[_Lost]:
    """The lost data that holds the group back. In a colocated job, that of any group does."""
    if is_system(job):
        return []
    # the other groups stay in the job, because the bindings of a removed group would count as this one's
    groups = (
        each if job.colocate or each.name == group else replace(each, count=0, schedule=None)
        for each in job.task_groups
    )
    volumes = state.volumes.of_job(job)
    by_node = data_nodes(replace(job, task_groups=tuple(groups)), state.volumes.bindings(*job.key), volumes)
    for volume in volumes:
        if volume.kind is VolumeKind.ANONYMOUS and volume.node_id in by_node:
            by_node[volume.node_id].add(volume.name)
    return [
        _Lost(node_id, name, state.volumes.get(job.namespace, name, node_id))
        for node_id, names in sorted(by_node.items())
        if _is_lost(state, node_id)
        for name in sorted(names)
    ]


def _has_successor(state: State, name: str) -> bool:
    return any(node.name == name and not node.lost for node in state.nodes())


def _loss(state: State, node_id: str, lost: list[_Lost]) -> str:
    names = (each.name for each in lost if each.node_id == node_id)
    data = ", ".join(f'the volume "{name}"' if name else "host paths or local images" for name in names)
    node = state.node(node_id)
    if node is None:
        return f"its data is in {data} on a node that is gone"
    line = f'its data is in {data} on the lost node "{node.name}" ({node_id[:8]})'
    return line + (
        "; the running node of that name is another one" if _has_successor(state, node.name) else ""
    )


def _returns(state: State, node_ids: list[str]) -> Iterator[str]:
    for node in filter(None, map(state.node, node_ids)):
        if not _has_successor(state, node.name):
            yield f'bring node "{node.name}" back'


def _restores(state: State, job: Job, lost: list[_Lost]) -> Iterator[str]:
    volumes = [each.record for each in lost if each.record is not None and each.record.backup]
    job_id = state.volumes.bound_id(job)
    if any(job_id in state.volumes.bound_jobs(volume) for volume in volumes):
        selections = [f"-job {shlex.quote(job_id)}"]
    else:
        selections = [_typed(state, volume) for volume in volumes]
    for selection in selections:
        yield f"if there is a backup, restore it with `encamp volume restore -force -in-place {selection}`"


def _without_data(state: State, job: Job, lost: list[_Lost]) -> str:
    """A release is enough unless the job needs a volume that no running node has."""
    typed_id = shlex.quote(state.volumes.bound_id(job))
    available = {each.name for each in state.volumes.of_job(job) if not _is_lost(state, each.node_id)}
    available.update(name for node in state.nodes() if not node.lost for name in node.host_volumes)
    releases, deletions = [], []
    for each in lost:
        if each.record is not None and each.name not in available:
            deletions.append(f"`encamp volume delete -force {_typed(state, each.record)}`")
        elif each.name:
            releases.append(f"`encamp volume release {typed_id} {shlex.quote(each.name)}`")
        else:
            releases.append(f"`encamp volume release -host-paths {typed_id}`")
    commands = ", ".join([*dict.fromkeys(releases), *deletions])
    if not deletions:
        return f"to start without that data, run {commands}"
    if job.is_project:
        then = f"run the project's file again, which creates empty volumes; `encamp job source {typed_id}` shows it"
    else:
        then = "create each volume again with `encamp volume create FILE`, and run the job's file again"
    return f"to start without that data, run `encamp job stop {typed_id}`, {commands}; then {then}"


def _typed(state: State, volume: DynamicVolume) -> str:
    """What names only this volume on the command line."""
    keys = [(each.namespace, each.name) for each in state.volumes.all()]
    return shlex.quote(volume.name) if keys.count((volume.namespace, volume.name)) == 1 else volume.id[:8]
