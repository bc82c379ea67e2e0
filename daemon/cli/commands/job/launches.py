"""The launches of a job by outcome, for `encamp job status`."""

from functools import partial

from daemon.cli.connection.session import Session
from daemon.cli.lookup import targets
from daemon.cli.terminal.result_filters import filtered
from daemon.cli.views import launches as view
from daemon.model.job import Job
from daemon.model.runs.job_kinds import is_parent
from daemon.model.summary import LaunchCounts
lazy from daemon.api.launches import JOB_LAUNCHES


def show(session: Session, typed: str, outcome: str, *, as_json: bool) -> None:
    """Print the launches that have the outcome; "": all. Raises: EncampError."""
    stub, _ = targets.locate(session, typed)
    pages = list(session.pages(JOB_LAUNCHES, id=stub.id, namespace=stub.namespace, outcome=outcome))
    launches = filtered(launch for page in pages for launch in page.launches)
    session.show(launches, partial(view.launch_list, counts=pages[0].counts), as_json=as_json)


def counts_of(session: Session, job: Job) -> LaunchCounts | None:
    """None for a job that launches nothing."""
    if not is_parent(job):
        return None
    return session.call(JOB_LAUNCHES, id=job.id, namespace=job.namespace, per_page=1).counts
