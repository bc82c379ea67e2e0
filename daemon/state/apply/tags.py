"""Apply: marks on versions of a job: one is stable, or has a tag. Pure."""

from typing import Any

from msgspec.structs import replace

from daemon.model.errors import Conflict, NotFound
from daemon.model.job import Job, VersionTag
from daemon.state.allocs.table import JobKey
from daemon.state.apply.draft import Draft, applies
from daemon.state.changes import JobRegistered
from daemon.state.commands import JobStable, JobTag


@applies(JobStable)
def apply_stable(draft: Draft, command: JobStable) -> None:
    """Store whether a version is known to be good."""
    key = (command.namespace, command.job_id)
    if draft.tables.version(key, command.version) is None:
        draft.changes.result = _unknown(key, command.version)
        return
    set_stable(draft, key, command.version, command.stable)
    _answer(draft, key, command.version)


@applies(JobTag)
def apply_tag(draft: Draft, command: JobTag) -> None:
    """Set or remove the tag of a version. A tag belongs to one version of a job."""
    key = (command.namespace, command.job_id)
    holder = next((job for job in draft.tables.versions(key) if _is_named(job, command.name)), None)
    if command.version < 0:
        if holder is None:
            draft.changes.result = NotFound(
                f"job {key[1]} in namespace {key[0]} has no version with the tag {command.name!r}",
                job_id=key[1],
            )
            return
        _set(draft, key, holder.version, version_tag=None)
        _answer(draft, key, holder.version)
        return
    if draft.tables.version(key, command.version) is None:
        draft.changes.result = _unknown(key, command.version)
        return
    if holder is not None and holder.version != command.version:
        draft.changes.result = Conflict(
            f"the tag {command.name!r} is on version {holder.version} of job {key[1]}; unset it there first",
            job_id=key[1],
        )
        return
    tag = VersionTag(name=command.name, description=command.description, tagged_time_ns=draft.time_ns)
    _set(draft, key, command.version, version_tag=tag)
    _answer(draft, key, command.version)


def set_stable(draft: Draft, key: JobKey, version: int, stable: bool) -> None:
    """Store whether a version is known to be good, if it still exists."""
    found = draft.tables.version(key, version)
    if found is not None and found.stable != stable:
        _set(draft, key, version, stable=stable)


def _set(draft: Draft, key: JobKey, version: int, **facts: Any) -> None:
    """Change facts about a version. The latest version gets a new index, so that clients notice the change."""
    latest = draft.tables.jobs.get(key)
    if latest is None:
        return
    if latest.version == version:
        draft.put_job(replace(latest, modify_index=draft.index, **facts))
        return
    old = draft.tables.old_versions.get(key) or ()
    draft.tables.old_versions.put(
        key, tuple(replace(job, **facts) if job.version == version else job for job in old)
    )
    draft.put_job(replace(latest, modify_index=draft.index))


def _is_named(job: Job, name: str) -> bool:
    return job.version_tag is not None and job.version_tag.name == name


def _unknown(key: JobKey, version: int) -> NotFound:
    return NotFound(
        f"job version not found: job {key[1]} in namespace {key[0]} has no version {version}", job_id=key[1]
    )


def _answer(draft: Draft, key: JobKey, version: int) -> None:
    latest = draft.tables.jobs.get(key)
    draft.changes.result = JobRegistered(
        job_modify_index=latest.job_modify_index if latest is not None else 0, version=version, changed=False
    )
