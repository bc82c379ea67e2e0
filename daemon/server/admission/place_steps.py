"""The steps of admission that hold a job to its namespace, node pool and quota, by the rules of `places.py`."""

from collections.abc import Iterable

from daemon.api.jobs import JobRegisterRequest
from daemon.model.job import Job
from daemon.server import places
from daemon.server.submission import Submission
from daemon.state.job_versions import same_spec


def mark_restricted(submission: Submission) -> Job:
    return places.marked(submission.state, submission.job)


def check_limits(submission: Submission) -> Iterable[str]:
    """A job from before these limits is judged as it is stored, for as long as it does not change."""
    job, current = submission.job, submission.current
    is_stored = current is not None and current.restricted is None and same_spec(current, job)
    judged = current if current is not None and is_stored else job
    submission.limits = places.check_places(
        submission.state, judged, submission.call.rights, is_stored=is_stored
    )
    return submission.limits


def require_evaluation_priority(submission: Submission) -> None:
    """Raises: InvalidInput."""
    assert isinstance(submission.request, JobRegisterRequest)
    priority = submission.request.eval_priority
    places.require_priority(submission.context, submission.job.namespace, priority, "Eval priority")


def require_limits_for_revert(submission: Submission) -> None:
    """The earlier version may be older than a limit. Raises: InvalidInput."""
    earlier, current = submission.job, submission.current
    assert current is not None
    places.require_places(
        submission.state, earlier, submission.call.rights, f"set to version {earlier.version}"
    )
    if earlier.priority > current.priority:
        what = "the priority of that version"
        places.require_priority(submission.context, earlier.namespace, earlier.priority, what)


def require_limits_for_growth(submission: Submission) -> None:
    """A job beyond the limits may still shrink. Raises: InvalidInput."""
    current = submission.current
    assert current is not None
    pairs = zip(current.task_groups, submission.job.task_groups, strict=True)
    grows = any(scaled.count > group.count for group, scaled in pairs)
    if grows and not current.stop:
        places.require_places(submission.state, current, submission.call.rights, "scaled up")


def warn_of_memory_beyond_quota(submission: Submission) -> Iterable[str]:
    return places.memory_beyond_quota(submission.state, submission.job)
