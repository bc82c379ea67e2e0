"""`encamp job usage`, `job recommend` and `node usage`, and the memory curve of a failure."""

import shutil
import time
from functools import partial
from typing import Any

import click

from daemon.api.usage import FAILURE_USAGE, JOB_RECOMMEND, JOB_USAGE, NODE_USAGE
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import SINCE
from daemon.cli.framework import command, json_option, option
from daemon.cli.lookup import complete, resolve, targets
from daemon.cli.project_folder import job_argument
from daemon.cli.terminal.text import Report, Styled, clean
from daemon.cli.views import usage as view
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError, InvalidInput, NotFound, PermissionDenied
from daemon.model.monitoring.failure import Failure

_WIDTH_MAX = 160
_since = option(
    "-since", type=SINCE, help="Begin at this time, or this long ago, such as 7d. Default: one day."
)
_until = option("-until", type=SINCE, help="End at this time, or this long ago. Default: now.")


def _period(since_ns: int | None, until_ns: int | None = None) -> dict[str, Any]:
    """The fields of a query. Raises: InvalidInput."""
    now_ns = time.time_ns()
    period = (min(until_ns or now_ns, now_ns) - since_ns) // NS_PER_S if since_ns else 0
    if since_ns and period <= 0:
        raise InvalidInput(f"-since must be in the past{', and before -until' if until_ns else ''}")
    return {"period": period} | ({"until": max(1, until_ns // NS_PER_S)} if until_ns else {})


def _width() -> int:
    return min(_WIDTH_MAX, shutil.get_terminal_size().columns)


@command("usage", example="encamp job usage web\nencamp job usage -since 7d -task server web")
@job_argument(metavar="JOB[/GROUP]")
@_since
@_until
@option("-group", default="", help="Show only the tasks of this group.")
@option("-task", default="", help="Show only the tasks with this name.")
@option("-alloc", default="", help="Show only this allocation, which may have been garbage collected.")
@json_option
@with_session
def job_usage(
    session: Session, /, job: str, since: int | None, until: int | None, as_json: bool, **only: Any
) -> None:
    """Chart the CPU and memory usage of each task of a job, for up to 30 days.

    A chart shows the average of one allocation and the peak of any, with the reservation, the limit, deployments and
    failures. A periodic or parameterized job includes its launches.
    """
    stub, only["group"] = targets.locate(session, job, only["group"])
    found = session.call(JOB_USAGE, id=stub.id, namespace=stub.namespace, **_period(since, until) | only)
    session.show(found, partial(view.usage, width=_width()), as_json=as_json)
    if not found.series and any(only.values()):
        session.console.note(
            "without -group, -task and -alloc, this command shows all tasks that have a history"
        )


@command("usage", example="encamp node usage\nencamp node usage -since 7d worker-3")
@click.argument("node", required=False, shell_complete=complete.nodes)
@_since
@_until
@json_option
@with_session
def node_usage(
    session: Session, node: str | None, since: int | None, until: int | None, as_json: bool
) -> None:
    """Chart the CPU and memory usage of a machine, for up to 30 days.

    NODE is an id, a unique prefix of one, or a name. The default is the node of the connected agent.
    """
    node_id = resolve.node(session, node).id if node else session.own_node_id()
    if not node_id:
        raise InvalidInput("this agent is not a node; specify a node (`encamp node status` lists them)")
    found = session.call(NODE_USAGE, id=node_id, **_period(since, until))
    session.show(found, partial(view.usage, width=_width()), as_json=as_json)


@command("recommend", example="encamp job recommend\nencamp job recommend web")
@click.argument("job", required=False, shell_complete=complete.jobs)
@option(
    "-since", type=SINCE, help="Ignore the usage before this time, or longer ago than this. Default: 30d."
)
@json_option
@with_session
def recommend(session: Session, job: str | None, since: int | None, as_json: bool) -> None:
    """Recommend `cpu` and `memory` for each task of a job, from its usage history.

    It changes nothing, and never recommends less memory than a task has needed. Without JOB, it lists the largest
    savings among all jobs.
    """
    ask = partial(session.call, JOB_RECOMMEND, **_period(since))
    if job is not None:
        stub = resolve.job(session, job)
        session.show(ask(id=stub.id, namespace=stub.namespace), view.recommendations, as_json=as_json)
        return
    found = []
    for stub in session.jobs():
        if not stub.parent_id and stub.status != "dead":
            try:
                found.append(ask(id=stub.id, namespace=stub.namespace))
            except (NotFound, PermissionDenied) as error:
                session.console.warn(f"job {stub.id} is left out: {error}")
    session.show(found, view.savings, as_json=as_json)


def memory_curve(session: Session, namespace: str, job_id: str, failure: Failure) -> Report:
    """The memory of the run that has failed, or a line that says why it is missing; nothing if no task has run."""
    if not failure.task or failure.cause == "start":
        return []
    run: dict[str, Any] = {
        "alloc": failure.alloc_id,
        "task": failure.task,
        "ended": failure.last_ns // NS_PER_S,
    }
    try:
        found = session.call(FAILURE_USAGE, id=job_id, namespace=namespace, **run)
    except EncampError as error:
        return [Styled(clean(f"No memory curve: {error}"), "yellow")]
    if not found.series:
        return view.missing(found.missing) or ["No memory curve: the node has no measurement of this run"]
    return view.measure(found, found.series[0], view.MEMORY, _width())
