"""Whether an update starts the replacement of an allocation before it stops the old one, or while it stops. Pure.

Theory: with `prefer_start_first`, `start_while_stopping` and `start_ahead`, the job states only a wish, because what
an image declares with VOLUME is known only from its pin. Both versions must allow it, since both run at the same time.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from daemon.model.job import Task, TaskGroup
from daemon.model.policies import START_FIRST, UpdateStrategy
from daemon.model.storage.local_data import anonymous_paths, exclusive_data, written_volumes
from daemon.model.storage.seeds import writable_copies


def starts_first(group: TaskGroup, replaced: Iterable[TaskGroup] = ()) -> bool:
    """`replaced`: the group in the versions that the old allocations run."""
    rules = group.update
    if rules is None:
        return False
    if rules.order == START_FIRST:
        return True
    is_wanted = rules.prefer_start_first and rules.max_parallel > 0 and not group.once
    return is_wanted and not any(map(overlap_obstacle, (group, *replaced)))


def starts_while_stopping(group: TaskGroup, replaced: TaskGroup) -> bool:
    """Whether an allocation may start beside a predecessor that is finishing its work."""
    rules = group.update
    return rules is not None and rules.start_while_stopping and _may_overlap(rules, group, replaced)


def starts_ahead(group: TaskGroup, replaced: TaskGroup) -> bool:
    """Whether an allocation may start beside its predecessor while earlier ones wait for `min_healthy_time`."""
    rules = group.update
    return rules is not None and rules.start_ahead and _may_overlap(rules, group, replaced)


def _may_overlap(rules: UpdateStrategy, group: TaskGroup, replaced: TaskGroup) -> bool:
    if group.once or replaced.once:
        return False
    return rules.order == START_FIRST or not (overlap_obstacle(group) or overlap_obstacle(replaced))


def overlap_obstacle(group: TaskGroup) -> str:
    """Why two allocations of the group might disturb each other, as a clause; "": they cannot."""
    for network in group.networks:
        if network.reserved_ports:
            return f"it has the fixed port {network.reserved_ports[0].value}"
    for task in group.tasks:
        if obstacle := _task_obstacle(group, task):
            return obstacle
    # no task writes to its volumes, and `sticky_node` may stand for no more than a local image
    exclusive = {
        name: volume for name, volume in group.volumes.items() if volume.sticky or volume.type == "csi"
    }
    data = exclusive_data(replace(group, volumes=exclusive, sticky_node=False, keep_anonymous_volumes=False))
    return data and f"it has {data}"


def _task_obstacle(group: TaskGroup, task: Task) -> str:
    if volumes := written_volumes(group, task):
        return f'it writes to the volume "{volumes[0]}"'
    if paths := [*anonymous_paths(group, task), *(target for target, _ in writable_copies(task))]:
        return f"it may keep data in {paths[0]}"
    if group.keep_anonymous_volumes and task.image_pin is None:
        return "its image may have a VOLUME"
    if task.resources.devices or task.config.get("devices"):
        return "it uses a device"
    return ""
