"""The steps of admission for jobs with routes."""

from collections.abc import Iterable, Iterator

from daemon.api.jobs import JobRequest
from daemon.model.networking.route_changes import exposed_routes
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


def check_protection(submission: Submission) -> Iterator[str]:
    """Refuse to open a protected route unasked, since a forgotten file looks just like that."""
    job = submission.job
    key = "`public: true`" if job.is_project else "`public = true`"
    for job_id in dict.fromkeys((job.id, *replaced_jobs(submission.request))):
        stored = submission.state.job(job.namespace, job_id)
        if stored is None:
            continue
        for route in exposed_routes(stored, job):
            yield (
                f"everybody could request {route.id}, whose pages have needed `allow` or `basic_auth` so far; "
                f"restore that key, or give the job a route for exactly this address with {key}"
            )


def warn_of_routes(submission: Submission) -> Iterable[str]:
    return route_warnings(submission.state, submission.job)
