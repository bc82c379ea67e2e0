"""The steps of admission for multiregion jobs."""

from daemon.api.jobs import JobRequest
from daemon.model.job import Job
from daemon.model.releases.rollout import for_all_regions, for_region
from daemon.server.queries import namespace_of
from daemon.server.submission import Submission
from daemon.state.state import State


def as_written(state: State, request: JobRequest) -> Job:
    """The job of a request. If it may have been read from a region, then without that region's values."""
    source = getattr(request, "submission", None)
    is_from_file = source is not None and source.format != "json"
    if is_from_file or getattr(request, "only_diff", False):
        return request.job
    namespace = namespace_of(request.namespace or request.job.namespace)
    return for_all_regions(request.job, state.table("rollouts").get((namespace, request.job.id)))


def drop_values_of_other_region(submission: Submission) -> Job:
    if submission.job.multiregion is None:
        return submission.job
    return as_written(submission.state, submission.request)


def use_values_of_this_region(submission: Submission) -> Job:
    if submission.job.multiregion is None:
        return submission.job
    return for_region(submission.job, submission.context.region)
