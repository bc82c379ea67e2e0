"""Keeps a job unchanged when a client of the HTTP API reads it and sends it back. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from daemon.model.job import Job, Task, TaskGroup
from daemon.model.policies import MigrateStrategy
from daemon.model.resources import Network
from daemon.model.service import Service


def with_own_fields(job: Job, stored: Job) -> Job:
    """The job with the stored values of the fields that only encamp has. Its parts are matched by name."""
    periodic = job.periodic
    if periodic is not None and stored.periodic is not None:
        periodic = replace(periodic, missed=stored.periodic.missed)
    groups = tuple(_group(group, stored.group(group.name)) for group in job.task_groups)
    return replace(
        job,
        max_running=stored.max_running,
        depends_on=stored.depends_on,
        colocate=stored.colocate,
        periodic=periodic,
        task_groups=groups,
    )


def spelled_as(job: Job, stored: Job) -> Job:
    """The job with the stored form of each block that has the same effect, whether it is inherited or spelled out."""
    same = [group.update for group in job.task_groups] == [group.update for group in stored.task_groups]
    groups = tuple(_spelled_as(group, stored.group(group.name) or group) for group in job.task_groups)
    return replace(job, update=stored.update if same else job.update, task_groups=groups)


def _spelled_as(group: TaskGroup, stored: TaskGroup) -> TaskGroup:
    spelled = {task.name for task in stored.tasks if task.restart_policy == group.restart_policy}
    tasks = tuple(
        replace(task, restart_policy=task.restart_policy or group.restart_policy)
        if task.name in spelled
        else task
        for task in group.tasks
    )
    is_default = group.migrate is None and stored.migrate == MigrateStrategy()
    return replace(group, tasks=tasks, migrate=stored.migrate if is_default else group.migrate)


def _group(group: TaskGroup, stored: TaskGroup | None) -> TaskGroup:
    if stored is None:
        return group
    before = {task.name: task for task in stored.tasks}
    ports = {port.label for each in group.networks for port in (*each.reserved_ports, *each.dynamic_ports)}
    tasks = tuple(
        _task(task, before[task.name], ports) if task.name in before else task for task in group.tasks
    )
    return replace(
        group,
        max_running=stored.max_running,
        depends_on=stored.depends_on,
        once=stored.once,
        networks=tuple(map(_network, group.networks, stored.networks))
        + group.networks[len(stored.networks) :],
        tasks=tasks,
        services=_services(group.services, stored.services),
    )


def _network(network: Network, stored: Network) -> Network:
    private = {port.label for port in (*stored.reserved_ports, *stored.dynamic_ports) if port.loopback}
    reserved, dynamic = (
        tuple(replace(port, loopback=port.label in private) for port in ports)
        for ports in (network.reserved_ports, network.dynamic_ports)
    )
    return replace(network, aliases=stored.aliases, reserved_ports=reserved, dynamic_ports=dynamic)


def _task(task: Task, stored: Task, ports: set[str]) -> Task:
    populated = {mount.destination for mount in stored.volume_mounts if mount.populate}
    rolling = {template.destination: template.rolling for template in stored.templates}
    logs = stored.log_config
    return replace(
        task,
        services=_services(task.services, stored.services),
        log_config=replace(task.log_config, rate_limit_bytes=logs.rate_limit_bytes, quote=logs.quote),
        templates=tuple(
            replace(each, rolling=rolling.get(each.destination, each.rolling)) for each in task.templates
        ),
        volume_mounts=tuple(
            replace(each, populate=each.destination in populated) for each in task.volume_mounts
        ),
        port_labels=task.port_labels
        or {own: label for own, label in stored.port_labels.items() if label in ports},
    )


def _services(services: tuple[Service, ...], stored: tuple[Service, ...]) -> tuple[Service, ...]:
    hidden = {(each.name, each.provider) for each in stored if each.nomad_only}
    of_image = {check.name for each in stored for check in each.checks if check.from_image}
    return tuple(
        replace(
            each,
            nomad_only=(each.name, each.provider) in hidden,
            checks=tuple(
                replace(check, from_image=check.name in of_image and not check.command)
                for check in each.checks
            ),
        )
        for each in services
    )


def without_nomad_only(job: Job) -> Job:
    """The job as servers before level 3 would store it."""

    def plain(group: TaskGroup) -> TaskGroup:
        tasks = tuple(replace(task, services=_services(task.services, ())) for task in group.tasks)
        return replace(group, services=_services(group.services, ()), tasks=tasks)

    return replace(job, task_groups=tuple(map(plain, job.task_groups)))
