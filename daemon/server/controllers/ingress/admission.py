"""The steps of admission for jobs with routes."""

from collections.abc import Iterable

from daemon.api.jobs import JobRequest
from daemon.model.disruption import BUDGET_SINCE
from daemon.server.controllers.ingress.status import route_warnings
from daemon.server.submission import Submission
from daemon.state.state import State


def replaced_jobs(state: State, request: JobRequest) -> tuple[str, ...]:
    """The jobs whose routes the request's job may claim."""
    if state.feature_level < BUDGET_SINCE or request.job.multiregion is not None:
        return ()
    return request.replaces


def check_conflicts(submission: Submission) -> Iterable[str]:
    """Refuse routes that other jobs have.

    A job beyond its namespace's limits is refused anyway, and is not checked, so as not to reveal those routes.
    """
    if submission.limits:
        return ()
    replaced = replaced_jobs(submission.state, submission.request)
    return submission.state.routes.conflicts(submission.job.claims, replaced)


def warn_of_routes(submission: Submission) -> Iterable[str]:
    return route_warnings(submission.state, submission.job)
