"""Selects the rules by which an allocation's health is judged. Pure."""

from __future__ import annotations

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import Job, TaskGroup
from daemon.model.policies import MigrateStrategy, UpdateStrategy


def health_rules(job: Job, group: TaskGroup, deployment_id: str) -> UpdateStrategy | MigrateStrategy | None:
    """The rules of the update block. For allocations that no deployment placed, those of the migrate block, if there is
    one. None: health is not judged.

    The node also does not judge health when the rules say `manual`.
    """
    if job.type == JobType.SERVICE:
        if not deployment_id and group.migrate is not None:
            return group.migrate
        return group.update or job.update or UpdateStrategy()
    if job.type == JobType.SYSTEM and deployment_id:
        return group.update or job.update or UpdateStrategy()
    return None


def is_judged(job: Job, group: TaskGroup, alloc: Allocation) -> bool:
    """True when its health is known, good or bad. If people set the health, running is enough."""
    if alloc.deployment_status is not None and alloc.deployment_status.healthy is not None:
        return True
    rules = health_rules(job, group, alloc.deployment_id)
    return (
        rules is not None and rules.health_check == "manual" and alloc.client_status == ClientStatus.RUNNING
    )


def migrate_rules(group: TaskGroup) -> MigrateStrategy:
    """How many allocations of a group a drain may move at a time, and when the new ones count as healthy."""
    return group.migrate or MigrateStrategy()
