"""Apply: the manifests of uploads. Pure.

Theory: whether an upload is in use is decided here, and so is whether a new job's uploads exist. So of a submission
and a removal that race, the later one has no effect.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import Job
from daemon.model.storage.backup import BackupRepository
from daemon.model.storage.upload import uploads_of
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.uploads import UploadDelete, UploadPut, UploadsCollect
from daemon.state.uploads import Uploads
from daemon.state.volumes import Volumes

#: the names and jobs that one upload remembers.
_RECENT = 64


@applies(UploadPut)
def apply_upload_put(draft: Draft, command: UploadPut) -> None:
    """Store a manifest. The same content again gets the new name and job, and a new day of grace."""
    uploads = Uploads(draft.tables)
    given = command.upload
    try:
        is_same_namespace = uploads.space(given.namespace) == command.space
    except NotFound:
        is_same_namespace = False
    if not is_same_namespace:
        draft.changes.result = NotFound(f"namespace {given.namespace!r} was deleted during the upload")
        return
    before = uploads.get(*given.key) or given
    names = {name: index for name, index in before.names.items() if name != given.name}
    if given.name:
        names[given.name] = draft.index
    job_ids = [job_id for job_id in before.job_ids if job_id != given.job_id]
    if given.job_id:
        job_ids.append(given.job_id)
    renewed = replace(
        before,
        name=given.name or before.name,
        job_id=given.job_id,
        names=dict(list(names.items())[-_RECENT:]),
        job_ids=tuple(job_ids[-_RECENT:]),
        unused_since_ns=draft.time_ns,
        create_time_ns=before.create_time_ns or draft.time_ns,
        modify_time_ns=draft.time_ns,
    )
    draft.upsert(draft.tables.uploads, renewed)


@applies(UploadDelete)
def apply_upload_delete(draft: Draft, command: UploadDelete) -> None:
    """Remove an upload that neither a job nor a snapshot needs."""
    uploads = Uploads(draft.tables)
    upload = uploads.get(command.namespace, command.id)
    if upload is None:
        draft.changes.result = NotFound(f"namespace {command.namespace!r} has no upload {command.id}")
    elif job_ids := sorted(uploads.users().get(upload.key, ())):
        draft.changes.result = Conflict(
            f"upload {upload.label} is in use by versions of these jobs: {', '.join(job_ids)}. It is free when "
            "newer versions have replaced those, or after `encamp job stop -purge`",
            jobs=job_ids,
        )
    elif repositories := sorted(uploads.keeping_snapshots(upload)):
        draft.changes.result = Conflict(
            f"upload {upload.label} is kept for the snapshots in {', '.join(repositories)}, which were taken "
            "while a job ran it. It is free when those have expired",
            repositories=repositories,
        )
    else:
        draft.remove(draft.tables.uploads, upload.key)


@applies(UploadsCollect)
def apply_uploads_collect(draft: Draft, command: UploadsCollect) -> None:
    """See `Uploads.collection`."""
    changed, expired = Uploads(draft.tables).collection(draft.time_ns)
    for upload in changed:
        # `modify_index` stays that of the last time that it was uploaded
        draft.put(draft.tables.uploads, upload)
    for upload in expired:
        draft.remove(draft.tables.uploads, upload.key)


def keep_for_snapshots(draft: Draft, repository: BackupRepository, snapshots: Mapping[str, int]) -> None:
    """Let a volume's new snapshots keep the uploads that have written their data. `repository`: as it was before."""
    uploads = Uploads(draft.tables)
    if not repository.volume_id or not uploads.of(repository.namespace):
        return
    new_times_ns = [time_ns for id_, time_ns in snapshots.items() if id_ not in repository.snapshots]
    job_ids = _jobs_with_volume(draft, repository) if new_times_ns else []
    for time_ns in sorted(new_times_ns):
        versions = [version for job_id in job_ids for version in _run_at(draft, repository, job_id, time_ns)]
        for upload_id in sorted({upload_id for version in versions for upload_id in uploads_of(version)}):
            upload = uploads.get(repository.namespace, upload_id)
            if upload is not None:
                first_ns, last_ns = upload.snapshots.get(repository.key, (time_ns, time_ns))
                period = min(first_ns, time_ns), max(last_ns, time_ns)
                draft.put(
                    draft.tables.uploads,
                    replace(upload, snapshots=upload.snapshots | {repository.key: period}),
                )


def _jobs_with_volume(draft: Draft, repository: BackupRepository) -> list[str]:
    volumes = Volumes(draft.tables)
    job_ids = set()
    for volume in volumes.find(repository.volume_id):
        job_ids.update(volumes.bound_jobs(volume))
    for job in draft.tables.jobs.values():
        if job.namespace != repository.namespace or not uploads_of(job):
            continue
        if any(volume.id == repository.volume_id for volume in volumes.of_job(job)):
            job_ids.add(job.id)
    return sorted(job_ids)


def _run_at(draft: Draft, repository: BackupRepository, job_id: str, day_ns: int) -> list[Job]:
    """The version that was the newest at that time of day, and those that still run, as during a deployment."""
    tables = draft.tables
    versions = tables.versions((repository.namespace, job_id))
    earlier = [version for version in versions if tables.calendar.day_ns(version.submit_time_ns) <= day_ns]
    allocs = tables.allocs.by_job((repository.namespace, job_id), brief=True)
    running = {alloc.job_version for alloc in allocs if not alloc.client_terminal}
    return [*earlier[:1], *(version for version in versions if version.version in running)]


def removed_upload(draft: Draft, job: Job) -> InvalidInput | None:
    """Admission has found the job's uploads, but an earlier entry may have removed one since."""
    problems = list(Uploads(draft.tables).lacking(job))
    return InvalidInput(f"job {job.id}: {'; '.join(problems)}") if problems else None
