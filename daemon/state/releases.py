"""Releases: the records of a job's versions, what a rollback undoes, and what holds a release back. Pure.

daemon/model/releases/history.py explains the records.
"""

import shlex
from collections.abc import Iterator, Sequence
from itertools import pairwise, takewhile

from msgspec.structs import replace

from daemon.model.enums import DeploymentStatus, EvalStatus, Trigger
from daemon.model.errors import Conflict
from daemon.model.job import Job
from daemon.model.releases.deployment import Deployment
from daemon.model.releases.encrypted_env import changed_names
from daemon.model.releases.history import Cause, ReleaseHistory, ReleaseLock, ReleaseNote, VersionRecord
from daemon.model.scheduling.evaluation import Evaluation
from daemon.state.job_index import JobKey
from daemon.state.job_versions import same_code, same_release
from daemon.state.tables import Tables

#: these change what runs; the other causes change only how much of it does.
_CHANGES = (Cause.DEPLOY, Cause.VALUES, Cause.REVERT)


def cause_of(before: Job | None, after: Job, note: ReleaseNote) -> Cause:
    if before is None:
        return Cause.DEPLOY
    if same_release(replace(before, stop=after.stop), after):
        if before.stop != after.stop:
            return Cause.STOP if after.stop else Cause.START
        return Cause.REPEAT if _counts(before) == _counts(after) else Cause.SCALE
    if note.returns_to >= 0:
        return Cause.REVERT
    return Cause.VALUES if same_code(replace(before, stop=after.stop), after) else Cause.DEPLOY


def _counts(job: Job) -> list[int]:
    return [group.count for group in job.task_groups]


def new_record(
    earlier: Sequence[VersionRecord], before: Job | None, job: Job, note: ReleaseNote
) -> VersionRecord:
    """The record of `job`, which follows `before`. `earlier`: the newest first."""
    cause = cause_of(before, job, note)
    returns_to = note.returns_to if cause is Cause.REVERT else -1
    record = VersionRecord(
        version=job.version,
        cause=cause,
        release=max((each.release for each in earlier), default=0) + 1,
        time_ns=job.submit_time_ns,
        user=job.submitted_by,
        user_name=note.user_name,
        commit=job.commit,
        subject=note.subject,
        commit_time_s=note.commit_time_s,
        origin=note.origin,
        values=tuple(changed_names(before, job)) if before is not None else (),
        backup=note.backup,
        returns_to=returns_to,
    )
    if cause is Cause.DEPLOY:
        return record
    model = next((each for each in earlier if each.version == returns_to or returns_to < 0), record)
    if model.commit == job.commit:
        record = replace(record, subject=model.subject, commit_time_s=model.commit_time_s)
    return replace(record, release=model.release, builds=model.builds)


def _derived(versions: Sequence[Job]) -> tuple[VersionRecord, ...]:
    """For versions that 0.6 or older has stored, and for launches, which have no records."""
    records: tuple[VersionRecord, ...] = ()
    before = None
    for job in reversed(versions):
        records = (new_record(records, before, job, ReleaseNote(returns_to=job.reverts_to)), *records)
        before = job
    return records


def locked(job_id: str, lock: ReleaseLock) -> Conflict:
    return Conflict(
        f'nothing was released: {lock.user} has locked job "{job_id}" ({lock.message}); '
        f"`encamp unlock {shlex.quote(job_id)}` allows releases again",
        reason="locked",
    )


class Releases:
    """A view of one job's history."""

    def __init__(self, tables: Tables, key: JobKey) -> None:
        self._tables = tables
        self._key = key
        self._versions = tables.versions(key)
        stored = tables.release_histories.get(key) or ReleaseHistory(namespace=key[0], job_id=key[1])
        self.history = stored if stored.records else replace(stored, records=_derived(self._versions))
        self.records = self.history.records

    def record(self, version: int) -> VersionRecord:
        """That of a version that is kept."""
        return next(record for record in self.records if record.version == version)

    @property
    def last_change(self) -> VersionRecord:
        """The newest record that is about more than counts and stops. The job must exist."""
        return next((record for record in self.records if record.cause in _CHANGES), self.records[-1])

    @property
    def last_deployment(self) -> VersionRecord | None:
        return next(filter(_is_deployment, self.records), None)

    def deployment_after(self, release: int) -> VersionRecord | None:
        """The newest deployment that has replaced this release. Its backup has the last data of that release."""
        pairs = ((new, old) for new, old in pairwise(self.records) if new.version == old.version + 1)
        return next((new for new, old in pairs if _is_deployment(new) and old.release == release), None)

    @property
    def restored(self) -> dict[str, str]:
        """By volume: the snapshot to which a rollback has returned it since the last deployment."""
        since = list(takewhile(lambda record: not _is_deployment(record), self.records))
        return {name: id_ for record in reversed(since) for name, id_ in record.restored.items()}

    def good_versions(self) -> Iterator[Job]:
        """The earlier versions that were stable, and that no revert has left, the newest first."""
        reverts = [record for record in self.records if record.cause is Cause.REVERT]
        for job in self._versions[1:]:
            is_left = any(revert.returns_to < job.version < revert.version for revert in reverts)
            if job.stable and not job.stop and not is_left:
                yield job

    @property
    def under_way(self) -> VersionRecord | None:
        """The change that is being rolled out. One that waits for room or for a person may never end by itself."""
        if not self._versions or self.records[0].cause not in _CHANGES:
            return None
        job = self._versions[0]
        deployment = self._tables.deployments.active_of(self._key)
        evaluations = self._tables.open_evals(self._key)
        if any(self._is_stuck(job, evaluation) for evaluation in evaluations):
            return None
        is_rolling = deployment is not None and deployment.job_version == job.version and _goes_on(deployment)
        is_unplanned = any(
            evaluation.triggered_by == Trigger.JOB_REGISTER
            and evaluation.create_index == job.job_modify_index
            for evaluation in evaluations
        )
        return self.records[0] if is_rolling or is_unplanned else None

    def _is_stuck(self, job: Job, evaluation: Evaluation) -> bool:
        """Whether it waits for room, or for a job that somebody must start. A migration ends by itself."""
        if evaluation.status != EvalStatus.BLOCKED:
            return False
        if evaluation.failed_tg_allocs or not evaluation.awaited:
            return True
        waiting = (group for group in job.task_groups if group.name in evaluation.awaited)
        needed = {each.job for group in waiting for each in job.dependencies(group) if each.job}
        others = (self._tables.jobs.get((job.namespace, job_id)) for job_id in needed)
        return any(other is None or other.stop for other in others)

    @property
    def purge_refusal(self) -> Conflict | None:
        """A purge would remove the lock with the job. One that has begun goes on."""
        lock, job_id = self.history.lock, self._key[1]
        if lock is None or self._key in self._tables.purges or self._key in self._tables.full_purges:
            return None
        return Conflict(
            f'nothing was purged: {lock.user} has locked job "{job_id}" ({lock.message}); '
            f"`encamp unlock {shlex.quote(job_id)}` allows that",
            reason="locked",
        )

    def refusal(self, spec: Job, note: ReleaseNote) -> Conflict | None:
        """Why a submission that differs from the current version must not become the next one."""
        lock = self.history.lock
        if not self._versions or (lock is None and note.seen_version is None):
            return None
        if lock is not None and cause_of(self._versions[0], spec, note) in (Cause.DEPLOY, Cause.VALUES):
            return locked(spec.id, lock)
        if note.seen_version is None:
            return None
        other = self.under_way
        if other is None and self.last_change.version > note.seen_version:
            other = self.last_change
        if other is None:
            return None
        return Conflict(
            f'nothing was released: version {other.version} of job "{spec.id}" has come first; deploy again',
            reason="overtaken",
        )


def _goes_on(deployment: Deployment) -> bool:
    promotes_itself = all(
        group.auto_promote for group in deployment.task_groups.values() if group.desired_canaries
    )
    return deployment.status is DeploymentStatus.RUNNING and (
        promotes_itself or not deployment.needs_promotion
    )


def _is_deployment(record: VersionRecord) -> bool:
    """A change of values can run a migration, so it counts if a backup was taken for it."""
    return record.cause is Cause.DEPLOY or bool(record.backup)
