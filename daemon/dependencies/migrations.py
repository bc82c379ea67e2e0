"""A newer version of a job waits for a migration that is at work, and never stops it. Pure.

Theory: the scheduler does not see a running migration that the newest version would stop or replace. Meanwhile the
migrations of that version wait, and so do the updates of the groups that a running migration depends on, such as its
database. A revert runs no migration, and waits for none.
"""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from daemon.dependencies.reverts import was_done_before
from daemon.health.migrations import Migration, running_migrations
from daemon.jobspec.updates import is_destructive
from daemon.model.alloc import Allocation
from daemon.model.job import Job, TaskGroup
from daemon.model.scheduling.plan import EvalInput
from daemon.state.state import State


def is_superseded(state: State, job: Job, migration: Migration) -> bool:
    """Whether the job no longer asks for this migration."""
    group = job.group(migration.group.name)
    if group is None or migration.alloc.index >= group.count or was_done_before(state, job, group):
        return True
    return migration.version.version != job.version and is_destructive(migration.version, job, group.name)


def sparing_migrations(state: State, item: EvalInput) -> EvalInput:
    """The scheduler's input without the superseded migrations that are at work."""
    job = item.job
    if job is None:
        return item
    migrations = running_migrations(state, job, item.now_ns)
    spared = {migration.alloc.id for migration in migrations if is_superseded(state, job, migration)}
    if not spared:
        return item
    return replace(item, allocs=tuple(alloc for alloc in item.allocs if alloc.id not in spared))


def awaited_migration(
    state: State, job: Job, group: TaskGroup, allocs: Sequence[Allocation], running: Iterable[Migration]
) -> Migration | None:
    """The one of the job's `running` migrations for which a group waits. `allocs`: the group's."""
    if job.reverts_to >= 0:
        return None
    for migration in running:
        if group.once and is_superseded(state, job, migration):
            return migration
        if _is_needed_by(migration, group) and _awaits_update(state, job, group, allocs):
            return migration
    return None


def _is_needed_by(migration: Migration, group: TaskGroup) -> bool:
    own_job = ("", migration.version.id)
    return any(needed.job in own_job and needed.group == group.name for needed in migration.group.depends_on)


def _awaits_update(state: State, job: Job, group: TaskGroup, allocs: Sequence[Allocation]) -> bool:
    """Whether the job replaces an allocation of the group that still runs."""
    older = {alloc.job_version for alloc in allocs if not alloc.terminal} - {job.version}
    return any(is_destructive(state.job_version(*job.key, version), job, group.name) for version in older)
