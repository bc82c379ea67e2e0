"""The steps of admission for jobs with volumes."""

from collections.abc import Iterator

from daemon.api.rights import needed
from daemon.model.errors import InvalidInput
from daemon.model.storage.seeds import hidden_data, switched_volume
from daemon.server.auth.authorize import require_volumes, volume_capabilities
from daemon.server.submission import Submission


def require_mount_rights(submission: Submission) -> None:
    """Check that the submitter may mount the job's volumes. Raises: PermissionDenied."""
    require_volumes(submission.job, submission.call)


def warn_of_mount_rights(submission: Submission) -> Iterator[str]:
    """A plan is not refused for them, because another token may submit the job."""
    if not submission.call.rights.has("register-job", submission.job.namespace):
        return
    for capability, name in volume_capabilities(submission.job):
        if not submission.call.rights.has(capability, name):
            yield f"`job run` with this token would be refused: it needs {needed(capability, name)}"


def require_data_after_update(submission: Submission) -> None:
    """Refuse an update after which the job would no longer see data that it has written. Raises: InvalidInput."""
    job = submission.job
    current = submission.current
    if current is None:
        return
    if why := hidden_data(current, job):
        raise InvalidInput(f"job {job.id!r} was not updated: {why}")


def require_data_after_revert(submission: Submission) -> None:
    """Refuse a revert to a version that would not see the job's present data. Raises: InvalidInput."""
    job = submission.job
    current = submission.current
    assert current is not None
    if why := hidden_data(current, job) or switched_volume(current, job):
        raise InvalidInput(f"job {job.id!r} was not reverted: {why}")
