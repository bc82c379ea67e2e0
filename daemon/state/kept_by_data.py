"""Whether an instance cannot leave its node, because its data is there. Pure."""

from daemon.model.alloc import Allocation
from daemon.model.job import Job
from daemon.model.storage.volume import bindings_in_force, data_nodes, source_of
from daemon.state.state import State


def is_kept_by_data(state: State, job: Job, alloc: Allocation) -> bool:
    """Whether it, or its colocated job, needs host paths or a volume of its node. A busy volume may be moving."""
    volumes = state.volumes.of_job(job)
    if any(volume.step for volume in volumes if volume.node_id == alloc.node_id):
        return False
    bindings = state.volumes.bindings(*job.key)
    if job.colocate:
        return alloc.node_id in data_nodes(job, bindings, volumes)
    group = job.group(alloc.task_group)
    if group is None:
        return False
    bound = {(binding.index, binding.node_id) for binding in bindings_in_force(job, group, bindings)}
    needed = {source_of(request, alloc.index) for request in group.volumes.values()}
    elsewhere = {volume.name for volume in volumes if volume.node_id != alloc.node_id}
    only_here = {volume.name for volume in volumes} - elsewhere
    return (alloc.index, alloc.node_id) in bound or bool(needed & only_here)
