"""Asks the servers whether they would accept a project's job."""

from contextlib import suppress

from daemon.api.jobs import JOB_PLAN, JOB_VALIDATE
from daemon.cli.connection.session import Session
from daemon.jobspec.difftypes import JobDiff
from daemon.model.errors import InvalidInput, PermissionDenied, index_conflict
from daemon.model.job import Job
from plugins.images import UPLOAD_SCHEME

_ADMISSION_S = 30.0


def require_admission(session: Session, job: Job, check_index: int | None = None) -> JobDiff | None:
    """Raises what the servers would refuse the job for. Call it before anything is created or changed for the job.

    Returns how it differs from the stored job, if there is one and the servers say so.
    """
    try:
        answer = session.call(
            JOB_PLAN, job=job, only_diff=True, namespace=job.namespace, timeout_s=_ADMISSION_S
        )
    except PermissionDenied as error:
        # a token may have register-job without plan-job
        if error.details.get("capability") == "plan-job":
            _require_valid(session, job)
            return None
        raise
    except InvalidInput as error:
        problems = error.details.get("problems", ())
        if len(problems) < 2:
            raise
        listed = "".join(f"\n  {problem}" for problem in problems)
        raise InvalidInput(f"the project is refused (each service is a group):{listed}") from None
    if conflict := index_conflict(job.id, check_index, answer.job_modify_index):
        raise conflict
    return answer.diff if answer.job_modify_index else None


def _require_valid(session: Session, job: Job) -> None:
    """Without read-job either, only the submission can tell. Raises: InvalidInput."""
    # unlike a plan, a validation refuses an upload that the build has yet to make
    if any(task.pinnable_image.startswith(UPLOAD_SCHEME) for task in job.tasks):
        return
    with suppress(PermissionDenied):
        answer = session.call(JOB_VALIDATE, job=job, namespace=job.namespace, timeout_s=_ADMISSION_S)
        if answer.validation_errors:
            raise InvalidInput(f"job {job.id!r} was refused: {'; '.join(answer.validation_errors)}")
