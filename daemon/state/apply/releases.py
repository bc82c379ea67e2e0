"""Apply: the records of a job's versions, and its lock. Pure."""

from msgspec.structs import replace

from daemon.model.errors import NotFound
from daemon.model.job import Job
from daemon.model.releases.given_values import after_release
from daemon.model.releases.history import PolicyChange, ReleaseNote
from daemon.state import since
from daemon.state.apply.backup_policies import return_policies
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands import JobLock
from daemon.state.releases import Releases, new_record

#: the records of versions that are kept come on top of these.
_RECORDS_KEPT = 50
_ORIGINS_KEPT = 8
_POLICIES_KEPT = 256


def record_version(draft: Draft, before: Job | None, job: Job, note: ReleaseNote) -> None:
    """Call it before `job` is stored. A launch or a copy has one version, and needs no record."""
    if draft.tables.feature_level < since.RELEASE_RECORDS or job.parent_id or job.rehearsal is not None:
        return
    history = Releases(draft.tables, job.key).history
    # a stop keeps the time of the submission
    new = replace(new_record(history.records, before, job, note), time_ns=draft.time_ns)
    if note.returns_to >= 0:
        new = replace(new, policies=return_policies(draft, history.records, note.returns_to))
    kept = {version.version for version in draft.tables.versions(job.key)}
    oldest = job.version - _RECORDS_KEPT
    # numbers are never used twice
    highest = max(history.records, key=lambda record: record.release, default=None)
    records = (
        each for each in history.records if each.version > oldest or each.version in kept or each is highest
    )
    given = after_release(history.given, draft.tables.versions(job.key), job, note)
    draft.put(draft.tables.release_histories, replace(history, records=(new, *records), given=given))


def record_submission(draft: Draft, job: Job, note: ReleaseNote, policies: tuple[PolicyChange, ...]) -> None:
    """Add what counts even if the submission has made no version."""
    if note.origin is None and not (note.restored or note.builds or note.commit_time_s or policies):
        return
    stored = history = Releases(draft.tables, job.key).history
    if note.origin is not None:
        others = (each for each in history.origins if each.identity != note.origin.identity)
        origins = (note.origin, *others)
        history = replace(history, origins=origins[:_ORIGINS_KEPT])
    newest, *older = history.records
    newest = replace(newest, restored=newest.restored | note.restored, builds=note.builds or newest.builds)
    if note.commit_time_s:
        newest = replace(newest, commit=job.commit, subject=note.subject, commit_time_s=note.commit_time_s)
    newest = replace(newest, policies=(*policies, *newest.policies)[:_POLICIES_KEPT])
    history = replace(history, records=(newest, *older))
    if history != stored:
        draft.put(draft.tables.release_histories, history)


@applies(JobLock)
def apply_lock(draft: Draft, command: JobLock) -> None:
    key = (command.namespace, command.job_id)
    if key not in draft.tables.jobs:
        draft.changes.result = NotFound(f'there is no job "{command.job_id}"', job_id=command.job_id)
        return
    draft.put(draft.tables.release_histories, replace(Releases(draft.tables, key).history, lock=command.lock))
