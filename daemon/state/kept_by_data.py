"""Whether an instance cannot leave its node, because its data is there. Pure.

Theory: no drain can move such an instance, and it has nowhere else to go. So its node takes its successors, although
it takes no other work, until a drain has stopped it. Otherwise its job could be neither released nor rolled back.
"""

from collections.abc import Iterable

from daemon.model.alloc import Allocation
from daemon.model.enums import JobType
from daemon.model.job import Job
from daemon.model.storage.volume import bindings_in_force, data_nodes, source_of
from daemon.state.state import State


def needs_its_node(state: State, job: Job, alloc: Allocation) -> bool:
    """Whether it, or its colocated job, needs host paths or a volume of its node."""
    volumes = state.volumes.of_job(job)
    bindings = state.volumes.bindings(*job.key)
    if job.colocate:
        return alloc.node_id in data_nodes(job, bindings, volumes)
    group = job.group(alloc.task_group)
    if group is None or group.postgres is not None:
        return group is not None
    bound = {(binding.index, binding.node_id) for binding in bindings_in_force(job, group, bindings)}
    needed = {source_of(request, alloc.index) for request in group.volumes.values()}
    elsewhere = {volume.name for volume in volumes if volume.node_id != alloc.node_id}
    only_here = {volume.name for volume in volumes} - elsewhere
    return (alloc.index, alloc.node_id) in bound or bool(needed & only_here)


def is_kept_by_data(state: State, job: Job, alloc: Allocation) -> bool:
    """Whether it needs its node, and none of its volumes is busy, and so perhaps moving."""
    is_busy = any(volume.step for volume in state.volumes.of_job(job) if volume.node_id == alloc.node_id)
    return not is_busy and needs_its_node(state, job, alloc)


def has_closed_home(state: State, job: Job, alloc: Allocation, now_ns: int) -> bool:
    """Whether its node takes its successor only because of its data."""
    node = state.node(alloc.node_id)
    if node is None or not node.takes_only_successors(now_ns) or job.type is not JobType.SERVICE:
        return False
    is_evicted = alloc.desired_transition.migrate and not alloc.desired_transition.by_user
    is_wanted = not alloc.server_terminal or alloc.awaits_replacement
    return is_wanted and not is_evicted and needs_its_node(state, job, alloc)


def closed_homes(
    state: State, job: Job, allocs: Iterable[Allocation], now_ns: int
) -> dict[str, tuple[str, ...]]:
    """By group, the ids of the draining or ineligible nodes that take its allocations."""
    homes: dict[str, set[str]] = {}
    for alloc in allocs:
        if has_closed_home(state, job, alloc, now_ns):
            names = [group.name for group in job.task_groups] if job.colocate else [alloc.task_group]
            for name in names:
                homes.setdefault(name, set()).add(alloc.node_id)
    return {name: tuple(sorted(node_ids)) for name, node_ids in homes.items()}
