"""The steps of admission for jobs with routes."""

from collections.abc import Iterable

from daemon.api.jobs import JobRequest
from daemon.server.controllers.ingress.status import route_warnings
from daemon.server.submission import Submission


def replaced_jobs(request: JobRequest) -> tuple[str, ...]:
    """The jobs whose routes the request's job may claim."""
    return request.replaces if request.job.multiregion is None else ()


def check_conflicts(submission: Submission) -> Iterable[str]:
    """Refuse routes that other jobs have.

    A job beyond its namespace's limits is refused anyway, and is not checked, so as not to reveal those routes.
    """
    if submission.limits:
        return ()
    replaced = replaced_jobs(submission.request)
    return submission.state.routes.conflicts(submission.job.claims, replaced)


def warn_of_routes(submission: Submission) -> Iterable[str]:
    return route_warnings(submission.state, submission.job)
