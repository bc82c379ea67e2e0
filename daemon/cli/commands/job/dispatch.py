"""`encamp job dispatch` and `encamp job periodic force`: launch parameterized and periodic jobs."""

import shlex

import click

from daemon.api.jobs import JOB_DISPATCH, JOB_GET, PERIODIC_FORCE
from daemon.api.outcomes import Verdict
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import duration_option
from daemon.cli.following import follow
from daemon.cli.following.changes import ChangeFollower
from daemon.cli.framework import command, json_option, meta_of, option, verbose_option
from daemon.cli.lookup import complete, resolve, targets
from daemon.model.errors import InvalidInput
from daemon.model.runs.payload import PAYLOAD_BYTES_MAX

#: seconds that a launch is followed without -wait, if it may have to wait for its turn.
TURN_S = 10.0


@command(
    "dispatch",
    example="encamp job dispatch -meta size=large encode video.json\necho hello | encamp job dispatch encode -",
)
@click.argument("job", shell_complete=complete.jobs)
@click.argument("payload", required=False, type=str)
@option("-meta", multiple=True, metavar="KEY=VALUE", help="Metadata for the new job. Can be repeated.")
@option("-id-prefix-template", "prefix", default="", help="Text to insert into the id of the new job.")
@option(
    "-idempotency-token",
    "token",
    default="",
    help="A repeated dispatch with the same token creates no second job.",
)
@option(
    "-priority",
    type=click.IntRange(1, 100),
    default=None,
    help="Priority of the new job. Default: the parameterized job's priority.",
)
@option("-detach", is_flag=True, help="Do not follow the new job.")
@option("-wait", is_flag=True, help="Wait until the new job is complete. Exits 2 if it fails.")
@duration_option("-timeout", "Maximum time to follow the new job. Default: 24h.", default_s=follow.FOLLOW_S)
@verbose_option
@json_option
@with_session
def dispatch(
    session: Session,
    job: str,
    payload: str | None,
    meta: tuple[str, ...],
    prefix: str,
    token: str,
    priority: int | None,
    detach: bool,
    wait: bool,
    timeout_s: float,
    verbose: bool,
    as_json: bool,
) -> int:
    """Launch a parameterized job. PAYLOAD is a file, or `-` for stdin, of at most 16 KiB.

    Exits 2 when the new job could not be placed, or, with -wait, when it has failed. With max_running, the new job may
    be queued. Without -wait, the command then stops following after 10 s and exits 0.
    """
    stub = resolve.job(session, job)
    if wait:
        follow.require_verdicts(session)
    answer = session.call(
        JOB_DISPATCH,
        job_id=stub.id,
        namespace=stub.namespace,
        payload=_payload(payload),
        meta=meta_of(meta),
        id_prefix_template=prefix,
        idempotency_token=token,
        priority=priority or 0,
    )
    report = [
        f"Dispatched Job ID = {answer.dispatched_job_id}",
        f"Evaluation ID     = {answer.eval_id or '<none>'}",
    ]
    session.show(answer, report, as_json=as_json)
    if detach or not answer.eval_id or (answer.existing and not wait):
        return 0
    follower = ChangeFollower(session, stub.namespace, verbose=verbose)
    in_turns = bool(follower.fetch(JOB_GET, id=stub.id).job.max_running)
    if wait:
        ended = follower.change(
            answer.dispatched_job_id,
            eval_id=answer.eval_id,
            limit_s=timeout_s,
            eval_limit_s=timeout_s if in_turns else follow.EVAL_LIMIT_S,
            goal="complete",
        )
        return 0 if ended.outcome.is_good else 2
    placement = follower.evaluation(
        answer.eval_id, min(timeout_s, TURN_S if in_turns else follow.EVAL_LIMIT_S)
    )
    if in_turns and placement.verdict is Verdict.TIMED_OUT:
        session.console.progress(
            [f"`encamp job why {shlex.quote(answer.dispatched_job_id)}` shows its position in the queue"]
        )
        return 0
    return follow.exit_code(placement)


@command("force", example="encamp job periodic force nightly\nencamp job periodic force -wait shop/cleanup")
@click.argument("job", metavar="JOB[/GROUP]", shell_complete=complete.jobs)
@option("-detach", is_flag=True, help="Do not follow the launch.")
@option("-wait", is_flag=True, help="Wait until the launch is complete. Exits 2 if it fails.")
@verbose_option
@json_option
@with_session
def force(session: Session, job: str, detach: bool, wait: bool, verbose: bool, as_json: bool) -> int:
    """Launch a periodic job now, regardless of its schedule and prohibit_overlap.

    JOB/GROUP runs a group that has a schedule, such as a Compose service with `cron`, unless it is running already.
    """
    if detach and wait:
        raise InvalidInput("-detach and -wait cannot be combined")
    stub, group = targets.locate(session, job)
    if wait:
        follow.require_verdicts(session)
    answer = session.call(PERIODIC_FORCE, job_id=stub.id, group=group, namespace=stub.namespace)
    report = [f"Launched Job ID = {answer.job_id}", f"Evaluation ID   = {answer.eval_id or '<none>'}"]
    session.show(answer, report, as_json=as_json)
    if not wait:
        is_followed = answer.eval_id and not detach
        return (
            follow.evaluation(session, answer.eval_id, stub.namespace, verbose=verbose) if is_followed else 0
        )
    follower = ChangeFollower(session, stub.namespace, verbose=verbose)
    # with max_running, it may have to wait for its turn
    outcome = follower.change(
        answer.job_id, eval_id=answer.eval_id, eval_limit_s=follow.FOLLOW_S, goal="complete"
    ).outcome
    if outcome.verdict is Verdict.BLOCKED:
        stop = f"`encamp job stop {shlex.quote(answer.job_id)}`"
        session.console.note(f"The launch stays queued, and runs when it can; {stop} withdraws it.")
    return 0 if outcome.is_good else 2


def _payload(source: str | None) -> bytes:
    if source is None:
        return b""
    try:
        with click.open_file(source, "rb") as file:
            data: bytes = file.read(PAYLOAD_BYTES_MAX + 1)
    except OSError as error:
        raise InvalidInput(f"the payload {source} cannot be read: {error.strerror}") from error
    if len(data) > PAYLOAD_BYTES_MAX:
        raise InvalidInput(f"the payload has more than {PAYLOAD_BYTES_MAX} bytes, the limit for a dispatch")
    return data
