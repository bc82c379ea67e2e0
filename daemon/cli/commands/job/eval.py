"""`encamp job eval`: makes the servers evaluate a job again."""

import click

from daemon.api.jobs import JOB_EVALUATE
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.following import follow
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.lookup import complete, resolve


@command("eval", example="encamp job eval -force-reschedule web")
@click.argument("job", shell_complete=complete.jobs)
@option("-force-reschedule", "force", is_flag=True, help="Replace failed allocations now.")
@option("-detach", is_flag=True, help="Do not follow the evaluation.")
@verbose_option
@json_option
@with_session
def evaluate(session: Session, job: str, force: bool, detach: bool, verbose: bool, as_json: bool) -> int:
    """Create a new evaluation of a job, and follow it. Exits 2 when something could not be placed."""
    stub = resolve.job(session, job)
    answer = session.call(JOB_EVALUATE, id=stub.id, namespace=stub.namespace, force_reschedule=force)
    if as_json:
        session.console.json(answer)
    if detach or not answer.eval_id:
        if not as_json:
            session.console.line(f"Evaluation ID: {answer.eval_id or '<none>'}")
        return 0
    return follow.evaluation(session, answer.eval_id, stub.namespace, verbose=verbose)
