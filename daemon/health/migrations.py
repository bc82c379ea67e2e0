"""Finds the migrations of a job that are at work, of whichever version. Pure."""

from typing import NamedTuple

from daemon.health.conditions import condition_of
from daemon.model.alloc import Allocation
from daemon.model.job import Job, TaskGroup
from daemon.model.releases.migrations import is_at_work
from daemon.state.state import State


class Migration(NamedTuple):
    """An allocation of a group with `once`. `version` and `group` are those that it runs."""

    alloc: Allocation
    version: Job
    group: TaskGroup

    @property
    def title(self) -> str:
        return f'the migration "{self.group.name}" of version {self.version.version}'

    @property
    def stop_command(self) -> str:
        return f"`encamp alloc stop {self.alloc.id[:8]}`"


def running_migrations(state: State, job: Job, now_ns: int) -> list[Migration]:
    """The oldest first. Those of a stopped job, and those on lost nodes, are as good as over."""
    versions = {
        version.version: version for version in state.job_versions(*job.key) if version.has_migrations
    }
    if job.stop or not versions:
        return []
    migrations = []
    for outline in state.alloc_outlines(*job.key):
        version = versions.get(outline.job_version)
        group = version.group(outline.task_group) if version is not None else None
        if version is None or group is None or not group.once or outline.terminal:
            continue
        alloc = state.whole_alloc(outline)
        node = state.node(alloc.node_id)
        if (
            node is not None
            and not node.lost
            and is_at_work(alloc, condition_of(state, alloc, group), now_ns)
        ):
            migrations.append(Migration(alloc, version, group))
    return sorted(migrations, key=lambda migration: (migration.alloc.create_index, migration.alloc.name))
