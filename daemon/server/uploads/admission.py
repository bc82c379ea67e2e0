"""The steps of admission about uploads."""

from collections.abc import Iterator

from daemon.model.errors import InvalidInput
from daemon.model.storage.upload import uploads_of
from daemon.server.submission import Purpose, Submission


def check_uploads(submission: Submission) -> Iterator[str]:
    """The job's namespace must have the uploads that the job names. A plan uploads no folders, so it may lack those."""
    job = submission.job
    tasks = [task for group in job.task_groups for task in group.tasks]
    folders = [artifact for task in tasks for artifact in task.artifacts if artifact.is_folder]
    if job.multiregion is not None and (folders or uploads_of(job)):
        yield (
            "a multiregion job cannot use uploads, because each region has its own; use a registry or a URL, or "
            "submit a job in each region"
        )
        return
    workspaces = [task.workspace for task in tasks if task.workspace is not None]
    if submission.purpose is not Purpose.VALIDATE and not all(workspace.upload for workspace in workspaces):
        yield (
            "a workspace is a folder on the submitter's machine; submit the job with `encamp job run` or "
            "`encamp apply`, which upload it"
        )
    is_stored = submission.purpose is Purpose.REGISTER
    for artifact in folders:
        if not artifact.upload and submission.purpose is not Purpose.VALIDATE:
            yield (
                f"the artifact {artifact.source} is a folder on the submitter's machine; submit the job with "
                "`encamp job run` or `encamp apply`, which upload it"
            )
    uploads = [artifact.upload for artifact in folders] + [workspace.upload for workspace in workspaces]
    excused = () if is_stored else uploads
    yield from submission.state.uploads.lacking(job, excused)


def require_uploads(submission: Submission) -> None:
    """The same for a version that was stored before. Raises: InvalidInput."""
    if problems := list(submission.state.uploads.lacking(submission.job)):
        raise InvalidInput(f"job {submission.job.id}: {'; '.join(problems)}")
