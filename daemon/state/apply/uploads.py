"""Apply: the manifests of uploads. Pure.

Theory: whether an upload is in use is decided here, and so is whether a new job's uploads exist. So of a submission
and a removal that race, the later one has no effect.
"""

from __future__ import annotations

from msgspec.structs import replace

from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import Job
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands.uploads import UploadDelete, UploadPut, UploadsCollect
from daemon.state.uploads import Uploads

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


def removed_upload(draft: Draft, job: Job) -> InvalidInput | None:
    """Admission has found the job's uploads, but an earlier entry may have removed one since."""
    problems = list(Uploads(draft.tables).lacking(job))
    return InvalidInput(f"job {job.id}: {'; '.join(problems)}") if problems else None


def forget_uploads(draft: Draft, namespace: str) -> None:
    """Remove the uploads of a deleted namespace."""
    for key in sorted(upload.key for upload in Uploads(draft.tables).of(namespace)):
        draft.remove(draft.tables.uploads, key)
