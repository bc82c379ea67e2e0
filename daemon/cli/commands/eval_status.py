"""`encamp eval list` and `encamp eval status`."""

import time
from functools import partial

import click

from daemon.api.allocs import ALLOC_LIST, EVAL_GET, EVAL_LIST
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.following import follow
from daemon.cli.framework import command, filter_option, json_option, option, verbose_option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.result_filters import filtered
from daemon.cli.views import evals as view
from daemon.cli.views.jobs import alloc_table
from daemon.cli.views.metrics import failures


@command("list", example="encamp eval list -job web -status blocked")
@option("-job", default="", help="List only evaluations of this job.", shell_complete=complete.jobs)
@option("-status", "status_", default="", metavar="STATUS", help="List only evaluations with this status.")
@filter_option
@verbose_option
@json_option
@with_session
def list_(session: Session, job: str, status_: str, verbose: bool, as_json: bool) -> None:
    """List evaluations, newest first."""
    session, job = resolve.in_namespace(session, job)
    everywhere = session.settings.namespace == "*"
    found = filtered(
        each for page in session.pages(EVAL_LIST, job=job, status=status_) for each in page.evaluations
    )
    session.show(found, partial(view.eval_list, verbose=verbose, all_namespaces=everywhere), as_json=as_json)


@command("status", example="encamp eval status 5f3a")
@click.argument("evaluation", shell_complete=complete.evals)
@option(
    "-monitor",
    is_flag=True,
    help="Follow the evaluation until it ends. Exits 2 if something could not be placed.",
)
@verbose_option
@json_option
@with_session
def status(session: Session, evaluation: str, monitor: bool, verbose: bool, as_json: bool) -> int:
    """Show an evaluation, the allocations that it placed, and why it could not place the rest."""
    eval_id = resolve.eval_id(session, evaluation)
    if monitor:
        return follow.evaluation(session, eval_id, session.namespace, verbose=verbose)
    answer = session.call(EVAL_GET, id=eval_id)
    console, each = session.console, answer.evaluation
    if as_json:
        console.json(answer)
        return 0
    console.lines(view.eval_pairs(each, verbose=verbose))
    console.section("Failed Placements", failures(each.failed_tg_allocs, answer.explanations))
    console.section("Related Evaluations", view.related_table(answer.related, verbose=verbose))
    placed = session.call(ALLOC_LIST, eval=eval_id, namespace=each.namespace).allocations
    rows = alloc_table(placed, time.time_ns(), by_name=console.is_terminal, verbose=verbose)
    console.section("Placed Allocations", rows)
    return 0
