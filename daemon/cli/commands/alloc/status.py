"""`encamp alloc status`."""

import time

import click

from daemon.api.allocs import ALLOC_CHECKS, ALLOC_GET, ALLOC_STATS, TaskUsage
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option, short_option, verbose_option
from daemon.cli.lookup import complete, resolve
from daemon.cli.terminal.text import Report, Section, Spans, title
from daemon.cli.views import allocs as view
from daemon.cli.views.metrics import metric_lines, score_lines
from daemon.cli.views.services import checks
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.errors import EncampError
from daemon.model.job import Job


@command("status", example="encamp alloc status 8a1f")
@click.argument("alloc", shell_complete=complete.allocs)
@option("-stats", is_flag=True, help="Show the current resource usage of the tasks.")
@short_option
@verbose_option
@json_option
@with_session
def status(session: Session, alloc: str, stats: bool, is_short: bool, verbose: bool, as_json: bool) -> None:
    """Show an allocation: its addresses, its tasks, and their latest events.

    ALLOC is an id or a unique prefix of at least two characters.
    """
    found = resolve.allocation(session, alloc)
    answer = session.call(ALLOC_GET, id=found.id, namespace=found.namespace)
    console, whole = session.console, answer.allocation
    if as_json:
        console.json(whole)
        return
    console.lines(view.alloc_pairs(whole, time.time_ns(), verbose=verbose))
    if is_short:
        return
    console.section("Allocation Addresses", view.addresses(whole, answer.job))
    console.section("Checks", _checks(session, whole, answer.job))
    usage = _usage(session, whole.id, found.namespace) if stats else None
    console.lines(view.tasks(whole, answer.job, usage))
    if verbose and whole.metrics is not None:
        reasons = [f"  * {line}" for line in metric_lines(whole.metrics)]
        scores = [Spans(f"  * {line}", wraps=False) for line in score_lines(whole.metrics)]
        console.lines([Section(title("Placement Metrics"), [*reasons, *scores])])


def _checks(session: Session, alloc: Allocation, job: Job | None) -> Report:
    """The checks of its services, if it has any and its node can be asked."""
    group = job.group(alloc.task_group) if job is not None else None
    if group is None or alloc.client_status != ClientStatus.RUNNING or not group.has_checks:
        return []
    try:
        found = session.call(ALLOC_CHECKS, id=alloc.id, namespace=alloc.namespace).checks
    except EncampError as error:
        return [f"not known: {error}"]
    return checks(list(found.values())) if found else []


def _usage(session: Session, alloc_id: str, namespace: str) -> dict[str, TaskUsage]:
    try:
        return session.call(ALLOC_STATS, id=alloc_id, namespace=namespace).tasks
    except EncampError as error:
        session.console.warn(f"no usage: {error}")
        return {}
