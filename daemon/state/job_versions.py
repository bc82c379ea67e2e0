"""Versions of a job: when a spec is a new one, and which old ones are kept. Pure."""

from collections.abc import Collection, Iterable

from msgspec.structs import replace

from daemon.jobspec.updates import changes_pin
from daemon.model import job_fields
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.releases.encrypted_files import without_secret_ids
from daemon.model.releases.env_overrides import without_overrides
from daemon.model.releases.recipes import written_recipes
from daemon.model.releases.task_variables import NO_VARIABLES
from daemon.model.summary import JobSummary

#: versions kept, including the latest.
VERSIONS_KEPT = 6
#: releases kept, however many versions differ from them only in counts.
RELEASES_KEPT = 3


def same_spec(one: Job, other: Job) -> bool:
    """True when both ask for the same; status, stable, version, tag, indexes and submit time do not count."""
    return _bare(one) == _bare(other) and {one.restricted, other.restricted} != {True, False}


def version_to_start(versions: tuple[Job, ...]) -> int:
    """The version to which a stopped job reverts in order to start. `versions`: newest first."""
    # a job that was registered as stopped has no such version, or only one that differs from it
    is_as_before = len(versions) > 1 and same_spec(versions[1], replace(versions[0], stop=False))
    return versions[1 if is_as_before else 0].version


def same_release(one: Job, other: Job) -> bool:
    """True when both ask for the same but for their counts, repeated migrations, and where they get their images."""
    pairs = ((task, other.task(group.name, task.name)) for group in one.task_groups for task in group.tasks)
    return _release(one) == _release(other) and not any(changes_pin(*pair) for pair in pairs)


def last_releases(versions: Iterable[Job]) -> list[Job]:
    """The newest stable versions that differ in more than counts and encrypted values. `versions`: newest first."""
    releases: list[Job] = []
    for job in versions:
        if job.stable and not job.stop and not any(same_code(job, newer) for newer in releases):
            releases.append(job)
            if len(releases) == RELEASES_KEPT:
                break
    return releases


def versions_to_return_to(versions: tuple[Job, ...]) -> list[Job]:
    """The latest version, and those that a revert or a rollback would choose. `versions`: newest first."""
    return [*versions[:1], *last_releases(versions)[:2]]


def as_launched(stored: Job | None, spec: Job) -> Job:
    """The spec with the fields of a launched job that never change: its parent, and what it was launched with."""
    if stored is None:
        return spec
    return replace(
        spec,
        parent_id=stored.parent_id,
        values_of=stored.values_of,
        run=stored.run,
        dispatched=stored.dispatched,
        dispatch_idempotency_token=stored.dispatch_idempotency_token,
        payload=stored.payload,
    )


def with_current_counts(spec: Job, stored: Job | None, also: Collection[str] = ()) -> Job:
    """The spec with the stored counts, within its own limits, of the groups that have a target or are in `also`."""
    if stored is None or not (also or spec.has_targets):
        return spec

    def kept(group: TaskGroup) -> TaskGroup:
        if not (group.target or group.name in also) or (now := stored.group(group.name)) is None:
            return group
        count = kept_count(group, now)
        return replace(group, count=group.scaling.clamped(count) if group.scaling else count)

    return replace(spec, task_groups=tuple(map(kept, spec.task_groups)))


def kept_count(group: TaskGroup, now: TaskGroup) -> int:
    """What another version of a group takes over. The instances of a database are not replicas."""
    if not now.count or (group.postgres is None and now.postgres is None):
        return now.count
    return group.postgres.instances if group.postgres is not None else 1


def without_unplaced(spec: Job, summary: JobSummary | None) -> Job:
    """A new version without the instances that autoscaling has found no room for: they would fail its deployment."""
    if summary is None or not spec.has_targets:
        return spec

    def placed(group: TaskGroup) -> TaskGroup:
        counts = summary.summary.get(group.name)
        if not (group.target and group.scaling and counts and counts.queued):
            return group
        return replace(group, count=group.scaling.clamped(min(group.count, counts.running + counts.starting)))

    return replace(spec, task_groups=tuple(map(placed, spec.task_groups)))


def trimmed_versions(
    old: tuple[Job, ...], in_use: Collection[int], *, keeps_revert: bool = False
) -> tuple[Job, ...]:
    """The old versions to keep. `old`: newest first, without the latest.

    These are the newest ones, the newest stable one, and each one that an allocation still refers to. Versions with a
    tag are kept, too, and do not count towards the limit. `keeps_revert`: so is the newest revert with a group that
    runs once, which says that this group need not run again.
    """
    if len(old) < VERSIONS_KEPT:
        return old
    room = VERSIONS_KEPT - 1
    plain = [job.version for job in old if job.version_tag is None]
    stable = next((job.version for job in old if job.stable), None)
    if stable in plain and stable not in plain[:room]:
        room -= 1
    reverts = (
        job.version for job in old if job.reverts_to >= 0 and any(each.once for each in job.task_groups)
    )
    kept = {*plain[:room], stable, next(reverts, None) if keeps_revert else None}
    return tuple(
        job for job in old if job.version in kept or job.version in in_use or job.version_tag is not None
    )


def newest_stable(old: tuple[Job, ...]) -> Job | None:
    """The newest stable version. `old`: newest first."""
    return next((job for job in old if job.stable and not job.stop), None)


def repeated(version: Job, submit_time_ns: int, submitted_by: str = "") -> Job:
    """An earlier version's spec, to be registered as a new version. If it was stable, `reverts_to` names it."""
    reverts_to = version.version if version.stable else -1
    return replace(
        version,
        version_tag=None,
        stable=False,
        reverts_to=reverts_to,
        submit_time_ns=submit_time_ns,
        submitted_by=submitted_by,
        **job_fields.CHANGE,
    )


def same_code(one: Job, other: Job) -> bool:
    """True when both are the same release: they differ at most in counts and in the values that a rollback keeps."""
    return same_release(without_values(one), without_values(other))


def without_values(job: Job) -> Job:
    """The job without those values."""
    return without_overrides(job).with_tasks(_without_values)


def _without_values(group: TaskGroup, task: Task) -> Task:
    code = written_recipes(task)
    return replace(
        without_secret_ids(task), encrypted_env=(), encrypted_ids={}, recipes=code, variables=NO_VARIABLES
    )


def _release(job: Job) -> Job:
    unpinned = _bare(job).with_tasks(lambda _, task: replace(task, image_pin=None, migration_basis=None))
    return replace(unpinned, task_groups=tuple(replace(group, count=0) for group in unpinned.task_groups))


def _bare(job: Job) -> Job:
    return replace(job, **job_fields.NOT_SPECIFICATION)
