"""`encamp job scale` and `encamp job scaling-events`."""

import click

from daemon.api.jobs import JOB_SCALE, JOB_SCALE_STATUS
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.following import follow
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.lookup import complete, resolve, targets
from daemon.cli.terminal.text import boolean, clean, iso, short, table
from daemon.model.errors import InvalidInput


@command("scale", example="encamp job scale web 5\nencamp job scale shop/web 5")
@click.argument("job", metavar="JOB[/GROUP]", shell_complete=complete.jobs)
@click.argument("words", nargs=-1, required=True, metavar="[GROUP] COUNT")
@option(
    "-m", "message", default="", metavar="TEXT", help="Reason for the change. `job scaling-events` shows it."
)
@option("-detach", is_flag=True, help="Do not follow the evaluation.")
@verbose_option
@json_option
@with_session
def scale(
    session: Session,
    job: str,
    words: tuple[str, ...],
    message: str,
    detach: bool,
    verbose: bool,
    as_json: bool,
) -> int:
    """Change the count of a group. A job with one group needs no GROUP.

    During a deployment, and after one has failed, the group grows with the last stable version. Surplus instances stop
    when the remaining ones are available. The servers refuse the change when the job is stopped, and when the count is
    outside the limits of the group's scaling block. Exits 2 when something could not be placed.
    """
    if len(words) > 2 or not words[-1].isdigit():
        raise InvalidInput("write `job scale JOB [GROUP] COUNT`, with a count of 0 or more")
    stub, group = targets.locate(session, job, words[0] if len(words) == 2 else "")
    answer = session.call(
        JOB_SCALE,
        job_id=stub.id,
        namespace=stub.namespace,
        group=group,
        count=int(words[-1]),
        message=message,
    )
    for warning in answer.warnings:
        session.console.warn(warning)
    report = [
        f"Job scale successful; version {answer.version}",
        f"Evaluation ID: {answer.eval_id or '<none>'}",
    ]
    session.show(answer, report, as_json=as_json)
    if detach or not answer.eval_id:
        return 0
    return follow.evaluation(session, answer.eval_id, stub.namespace, verbose=verbose)


@command("scaling-events", example="encamp job scaling-events web")
@click.argument("job", shell_complete=complete.jobs)
@verbose_option
@json_option
@with_session
def events(session: Session, job: str, verbose: bool, as_json: bool) -> None:
    """List the latest changes to the counts of a job's groups, newest first."""
    stub = resolve.job(session, job)
    answer = session.call(JOB_SCALE_STATUS, id=stub.id, namespace=stub.namespace)
    rows = [
        [
            clean(group),
            "<none>" if event.count is None else str(event.count),
            str(event.previous_count),
            boolean(event.error),
            clean(event.message),
            short(event.eval_id, verbose),
            iso(event.time_ns),
        ]
        for group, found in sorted(answer.events.items())
        for event in found
    ]
    header = ("Task Group", "Count", "PrevCount", "Error", "Message", "Eval ID", "Date")
    session.show(answer, table(header, rows) if rows else "No events found", as_json=as_json)
