"""The step of a job's admission that concerns its schedules."""

from collections.abc import Iterator

from daemon.model.one_off import RUNS_SINCE
from daemon.server.routing.to_node import is_below_level
from daemon.server.submission import Submission


def check_node_of_schedules(submission: Submission) -> Iterator[str]:
    """The runs of a colocated job can start on no other node."""
    job, state = submission.job, submission.state
    node = state.node(state.home_node(job)) if job.schedules else None
    if node is not None and is_below_level(node, RUNS_SINCE):
        yield f"schedule: the job is on node {node.name}, whose agent is too old for schedules; upgrade it first"
