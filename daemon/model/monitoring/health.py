"""Selects the rules by which an allocation's health is judged. Pure."""

from daemon.model.enums import JobType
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


def slowest_rules(group: TaskGroup) -> UpdateStrategy | MigrateStrategy:
    """The block with the longer `healthy_deadline`."""
    update = group.update or UpdateStrategy()
    if group.migrate is not None and group.migrate.healthy_deadline_ns > update.healthy_deadline_ns:
        return group.migrate
    return update


def migrate_rules(group: TaskGroup) -> MigrateStrategy:
    """How many allocations of a group a drain may move at a time, and when the new ones count as healthy."""
    return group.migrate or MigrateStrategy()
