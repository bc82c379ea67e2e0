"""Keeps the fields that only encamp has, when a client that does not know them sends a job back. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from daemon.model.job import Job, Task, TaskGroup


def with_own_fields(job: Job, stored: Job) -> Job:
    """The job with those fields of its stored version. Groups, tasks and templates are matched by name."""
    periodic = job.periodic
    if periodic is not None and stored.periodic is not None:
        periodic = replace(periodic, missed=stored.periodic.missed)
    groups = tuple(_group(group, stored.group(group.name)) for group in job.task_groups)
    return replace(job, max_running=stored.max_running, periodic=periodic, task_groups=groups)


def with_job_update(job: Job, stored: Job) -> Job:
    """The job with the stored `update` block of the job level, which clients do not get, if it changes no group."""
    same = [group.update for group in job.task_groups] == [group.update for group in stored.task_groups]
    return replace(job, update=stored.update) if same and job.update is None else job


def _group(group: TaskGroup, stored: TaskGroup | None) -> TaskGroup:
    if stored is None:
        return group
    before = {task.name: task for task in stored.tasks}
    ports = {port.label for each in group.networks for port in (*each.reserved_ports, *each.dynamic_ports)}
    tasks = tuple(
        _task(task, before[task.name], ports) if task.name in before else task for task in group.tasks
    )
    return replace(group, max_running=stored.max_running, tasks=tasks)


def _task(task: Task, stored: Task, ports: set[str]) -> Task:
    rolling = {template.destination: template.rolling for template in stored.templates}
    logs = stored.log_config
    return replace(
        task,
        log_config=replace(task.log_config, rate_limit_bytes=logs.rate_limit_bytes, quote=logs.quote),
        templates=tuple(
            replace(each, rolling=rolling.get(each.destination, each.rolling)) for each in task.templates
        ),
        port_labels=task.port_labels
        or {own: label for own, label in stored.port_labels.items() if label in ports},
    )
