"""How much one allocation of a group uses, and which resources its tasks get. Pure.

Theory: tasks with lifecycle hooks do not all run at once. The peak use of each resource is its largest value over the
phases before, during and after the main tasks.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from daemon.model.job import Task, TaskGroup
from daemon.model.resources import AllocatedResources, AllocatedShared, AllocatedTask, Usage
from daemon.model.scheduling.scheduler_config import SchedulerConfig
from daemon.scheduler.fit.unit_ask import AssignedUnits

#: (tasks' asks, disk, oversubscription) -> the result of group_resources; most groups are alike.
_known: dict[tuple[object, ...], AllocatedResources] = {}
_KNOWN_MAX = 1024


def _sum(tasks: Iterable[Task]) -> tuple[int, int]:
    cpu = memory = 0
    for task in tasks:
        cpu += 0 if task.resources.cores else task.resources.cpu
        memory += task.resources.memory_mb + task.resources.secrets_mb
    return cpu, memory


def group_usage(group: TaskGroup) -> Usage:
    """Peak usage over the phases of one allocation's life."""
    cores = sum(task.resources.cores for task in group.tasks)
    disk_mb = group.ephemeral_disk.size_mb
    if not any(task.lifecycle for task in group.tasks):
        cpu, memory_mb = _sum(group.tasks)
        return Usage(cpu=cpu, memory_mb=memory_mb, disk_mb=disk_mb, cores=cores)
    hook = {task.name: task.lifecycle.hook if task.lifecycle else "" for task in group.tasks}
    sidecars = {task.name for task in group.tasks if task.lifecycle and task.lifecycle.sidecar}
    phases = (
        _sum(t for t in group.tasks if hook[t.name] == "prestart"),
        _sum(
            t
            for t in group.tasks
            if hook[t.name] in ("", "poststart") or (hook[t.name] == "prestart" and t.name in sidecars)
        ),
        _sum(t for t in group.tasks if hook[t.name] == "poststop"),
    )
    return Usage(
        cpu=max(cpu for cpu, _ in phases),
        memory_mb=max(memory for _, memory in phases),
        disk_mb=disk_mb,
        cores=cores,
    )


def with_units(resources: AllocatedResources, assigned: AssignedUnits) -> AllocatedResources:
    """The resources with the given devices and cores. Cores count as cpu, with their MHz."""
    mhz = {task: len(cores) * assigned.core_mhz for task, cores in assigned.cores.items()}
    tasks = {
        name: replace(
            task,
            cpu_shares=mhz.get(name, task.cpu_shares),
            reserved_cores=assigned.cores.get(name, ()),
            devices=assigned.devices.get(name, ()),
        )
        for name, task in resources.tasks.items()
    }
    usage = replace(resources.usage, cpu=resources.usage.cpu + sum(mhz.values()))
    return replace(resources, tasks=tasks, usage=usage)


def group_resources(group: TaskGroup, config: SchedulerConfig) -> AllocatedResources:
    """The resources that every allocation of the group gets, without ports."""
    asks = tuple((task.name, task.resources, task.lifecycle) for task in group.tasks)
    key = asks, group.ephemeral_disk.size_mb, config.memory_oversubscription_enabled
    found = _known.get(key)
    if found is None:
        if len(_known) >= _KNOWN_MAX:
            _known.clear()
        found = _known[key] = _group_resources(group, config)
    return found


def _group_resources(group: TaskGroup, config: SchedulerConfig) -> AllocatedResources:
    return AllocatedResources(
        tasks={
            task.name: AllocatedTask(
                cpu_shares=task.resources.cpu,
                memory_mb=task.resources.memory_mb,
                memory_max_mb=task.resources.memory_max_mb if config.memory_oversubscription_enabled else 0,
            )
            for task in group.tasks
        },
        shared=AllocatedShared(disk_mb=group.ephemeral_disk.size_mb),
        usage=group_usage(group),
    )
