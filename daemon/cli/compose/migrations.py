"""Records in a project's job what makes its migrations run again."""

from msgspec.structs import replace

from daemon.cli.connection.session import Session
from daemon.model.errors import PermissionDenied
from daemon.model.job import Job, MigrationBasis, Task, TaskGroup
from daemon.model.storage.volume import anonymous_name


def with_migration_basis(session: Session, job: Job, before: Job | None) -> Job:
    """Migrations run again after a stop, as Compose has it after `down`, and after a restore or a move."""
    if before is None or not job.has_migrations:
        return job
    directories = _directories(session, job)

    def with_basis(group: TaskGroup, task: Task) -> Task:
        stored = before.task(group.name, task.name)
        basis = (stored and stored.migration_basis) or MigrationBasis()
        if before.stop:
            basis = replace(basis, stop_index=before.job_modify_index)
        if directories is not None:
            basis = replace(basis, directories=directories)
        return replace(task, migration_basis=basis) if group.once and basis != MigrationBasis() else task

    return job.with_tasks(with_basis)


def _directories(session: Session, job: Job) -> tuple[str, ...] | None:
    """None: the token may not list volumes."""
    names = {request.source for group in job.task_groups for request in group.volumes.values()}
    names |= {anonymous_name(job.id, group.name) for group in job.task_groups}
    try:
        volumes = session.volumes(namespace=job.namespace, allow_stale=False)
    except PermissionDenied:
        return None
    return tuple(sorted(volume.directory for volume in volumes if volume.name in names and volume.directory))
