"""The steps of admission about uploads."""

from __future__ import annotations

from collections.abc import Iterator

from daemon.model.errors import InvalidInput
from daemon.model.upload import uploads_of
from daemon.server.submission import Submission


def check_uploads(submission: Submission) -> Iterator[str]:
    """The job's namespace must have the uploads that the job names."""
    job = submission.job
    if job.multiregion is not None and uploads_of(job):
        yield (
            "a multiregion job cannot use uploads, because each region has its own; use a registry or a URL, or "
            "submit a job in each region"
        )
    else:
        yield from submission.state.uploads.lacking(job)


def require_uploads(submission: Submission) -> None:
    """The same for a version that was stored before. Raises: InvalidInput."""
    if problems := list(submission.state.uploads.lacking(submission.job)):
        raise InvalidInput(f"job {submission.job.id}: {'; '.join(problems)}")
