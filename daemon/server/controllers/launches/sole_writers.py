"""Finds the data that one instance of a job writes alone, as a database does. Pure.

A second copy of such a program on the same files could destroy them, so a one-off run writes them only on request.
"""

import posixpath
from collections import Counter
from typing import NamedTuple

from daemon.model.job import Job, Task, TaskGroup, VolumeMount, VolumeRequest
from daemon.model.storage.local_data import written_host_paths
from daemon.model.storage.volume import VolumeKind, anonymous_name, source_of
from daemon.state.state import State


class Storage(NamedTuple):
    """What a mount shows: a volume, a folder of one, or a host path."""

    path: str
    #: "host" or "csi" for a volume; "" for what a container's `config` mounts.
    volume_type: str = ""


def mounted_storage(request: VolumeRequest, mount: VolumeMount, index: int) -> Storage:
    path = posixpath.normpath(posixpath.join(source_of(request, index), mount.subpath))
    return Storage(path, request.type)


def anonymous_storage(job_id: str, group: TaskGroup) -> Storage:
    return Storage(anonymous_name(job_id, group.name), "host")


def host_storage(source: str) -> Storage:
    return Storage(posixpath.normpath(source))


def written_by_task(group: TaskGroup, task: Task, index: int) -> set[Storage]:
    written = set(map(host_storage, written_host_paths(task)))
    for mount in task.volume_mounts:
        request = group.volumes.get(mount.volume)
        if request is not None and not (request.read_only or mount.read_only):
            written.add(mounted_storage(request, mount, index))
    return written


def has_one_writer(state: State, job: Job, group: TaskGroup, storage: Storage) -> bool:
    """Whether a program may count on being alone with it.

    While no instance runs, those count that will return. Other runs count last, so that a backup beside a database
    does not make its volume look shared.
    """
    instances: Counter[str] = Counter()
    runs: Counter[str] = Counter()
    for node_id in sorted(_node_ids(state, job, group)):
        # a CSI volume is the same on all nodes
        location = "" if storage.volume_type == "csi" else node_id
        for alloc in state.allocs_present_on(node_id):
            if alloc.namespace != job.namespace:
                continue
            running_group = state.volumes.group_of(alloc)
            if running_group is not None and storage in _written(alloc.job_id, running_group, alloc.index):
                owner = state.job(alloc.namespace, alloc.job_id)
                writers = runs if owner is not None and owner.run is not None else instances
                writers[location] += 1
    if instances:
        return 1 in instances.values()
    return _desired_writers(job, storage) == 1 or 1 in runs.values()


def _node_ids(state: State, job: Job, group: TaskGroup) -> set[str]:
    """The nodes on which the group's data may lie."""
    sources = {source_of(request, 0) for request in group.volumes.values()}
    sources.add(anonymous_name(job.id, group.name))
    with_volumes = {volume.node_id for volume in state.volumes.of_job(job) if volume.name in sources}
    allocs = state.allocs_by_job(*job.key, brief=True)
    return with_volumes | {
        alloc.node_id for alloc in allocs if alloc.task_group == group.name and not alloc.client_terminal
    }


def _desired_writers(job: Job, storage: Storage) -> int:
    """Counts at most two of each group."""
    return sum(
        storage in _written(job.id, group, index)
        for group in job.task_groups
        for index in range(min(group.count, 2))
    )


def _written(job_id: str, group: TaskGroup, index: int) -> set[Storage]:
    """What the instance of that index may write."""
    written = {storage for task in group.tasks for storage in written_by_task(group, task, index)}
    # each instance has a folder of its own in the anonymous volume, and a run gets the first one's
    if group.keep_anonymous_volumes and index == 0:
        written.add(anonymous_storage(job_id, group))
    # a run requests that volume, and its engine makes the mounts
    anonymous = (label for label in group.volumes if VolumeKind.of_name(label) is VolumeKind.ANONYMOUS)
    written |= {Storage(label, "host") for label in anonymous}
    return written
