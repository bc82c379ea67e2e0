"""`encamp job retry`: runs again what has failed in a batch job, or a failed deployment."""

import shlex

import click

from daemon.api.batch import JOB_RETRY
from daemon.api.job_list import JobStub
from daemon.api.jobs import JOB_GET, JOB_REGISTER
from daemon.api.outcomes import JOB_OUTCOME, Action, Verdict
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.following.changes import ChangeFollower
from daemon.cli.following.follow import require_verdicts
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.lookup import complete, resolve
from daemon.cli.megabytes import MEGABYTES
from daemon.cli.release.submission import follow_version
from daemon.cli.terminal.text import clean
from daemon.model.enums import JobType
from daemon.model.errors import InvalidInput

_RETRY_S = 60.0


@command("retry", example="encamp job retry -wait import\nencamp job retry -memory 4000 import")
@click.argument("job", shell_complete=complete.jobs)
@option(
    "-memory",
    "memory_mb",
    type=MEGABYTES,
    default=None,
    metavar="MB",
    help="Give this memory to the tasks that have failed.",
)
@option("-wait", is_flag=True, help="Wait for the end. Exits 2 if anything fails again.")
@verbose_option
@json_option
@with_session
def retry(session: Session, job: str, memory_mb: int | None, wait: bool, verbose: bool, as_json: bool) -> int:
    """Run only the failed allocations of a batch job again, whatever its reschedule block says, then the later steps.

    For a periodic or parameterized job, it does so in all failed launches. A stopped job continues where it was.
    For a service or system job, it tries its failed deployment again, unchanged.
    """
    stub = resolve.job(session, job)
    is_deployment = stub.type in (JobType.SERVICE, JobType.SYSTEM) and not memory_mb
    if wait or is_deployment:
        require_verdicts(session)
    if is_deployment:
        return _deploy_again(session, stub, wait=wait, verbose=verbose, as_json=as_json)
    answer = session.call(
        JOB_RETRY, timeout_s=_RETRY_S, id=stub.id, namespace=stub.namespace, memory_mb=memory_mb or 0
    )
    lines = [
        clean(f'Job "{retried.job_id}" is retried as version {retried.version}') for retried in answer.jobs
    ]
    if answer.left:
        lines.append(f"{answer.left} more launches have failed; run the command again for those.")
    session.show(answer, lines, as_json=as_json)
    if not wait:
        return 0
    follower = ChangeFollower(session, stub.namespace, verbose=verbose)
    # the launches may have to take turns in the room that there is
    results = [
        follower.change(retried.job_id, version=retried.version, passes=(Verdict.BLOCKED,), goal="complete")
        for retried in answer.jobs
    ]
    return 0 if not answer.left and all(result.outcome.is_good for result in results) else 2


def _deploy_again(session: Session, stub: JobStub, *, wait: bool, verbose: bool, as_json: bool) -> int:
    """The servers take a submission of the stored job for another try."""
    session = session.within(stub.namespace)
    job = session.call(JOB_GET, id=stub.id).job
    if Action.RETRY not in session.call(JOB_OUTCOME, id=stub.id).actions:
        raise InvalidInput(
            f'job "{job.id}" is no batch job, and has no failed deployment to retry; '
            f"`encamp job why {shlex.quote(job.id)}` shows its state"
        )
    answer = session.call(
        JOB_REGISTER, timeout_s=_RETRY_S, job=job, enforce_index=True, job_modify_index=job.job_modify_index
    )
    session.show(
        answer, clean(f'Job "{job.id}" is deployed again as version {answer.version}'), as_json=as_json
    )
    if not wait:
        return 0
    follower = ChangeFollower(session, stub.namespace, verbose=verbose)
    return 0 if follow_version(follower, job.id, answer, skips_routes=True).outcome.is_good else 2
