"""`encamp deployment ...`: shows and controls deployments."""

import shlex
from functools import partial
from typing import Any

import click

from daemon.api.deployments import (
    DEPLOYMENT_ALLOCS,
    DEPLOYMENT_FAIL,
    DEPLOYMENT_LIST,
    DEPLOYMENT_PAUSE,
    DEPLOYMENT_PROMOTE,
    DeploymentUpdateResponse,
)
from daemon.api.operation import Operation
from daemon.api.outcomes import Verdict
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.following.changes import ChangeFollower
from daemon.cli.following.follow import exit_code, require_verdicts
from daemon.cli.framework import command, filter_option, json_option, option, verbose_option
from daemon.cli.lookup import complete, resolve
from daemon.cli.registry import Entry
from daemon.cli.terminal.result_filters import filtered
from daemon.cli.terminal.text import clean
from daemon.cli.views import deployments as view
from daemon.model.enums import DeploymentStatus
from daemon.model.errors import InvalidInput
from daemon.model.monitoring.last_words import why_bad
from daemon.model.releases.deployment import Deployment
lazy from daemon.api.rollouts import DEPLOYMENT_UNBLOCK


@command("list", example="encamp deployment list\nencamp deployment list -status running")
@option("-job", default="", help="List only deployments of this job.")
@option("-status", "status_", default="", help="List only deployments with this status.")
@filter_option
@verbose_option
@json_option
@with_session
def list_(session: Session, job: str, status_: str, verbose: bool, as_json: bool) -> None:
    """List deployments, newest first."""
    _list(session, job, status_, verbose, as_json)


def _list(session: Session, job: str, status_: str, verbose: bool, as_json: bool) -> None:
    session, job = resolve.in_namespace(session, job)
    everywhere = session.settings.namespace == "*"
    pages = session.pages(DEPLOYMENT_LIST, job=job, status=status_)
    rows = filtered(row for page in pages for row in page.deployments)
    session.show(
        rows, partial(view.deployment_list, verbose=verbose, all_namespaces=everywhere), as_json=as_json
    )


@command(
    "status",
    example="encamp deployment status\nencamp deployment status 5f3a\nencamp deployment status -monitor 5f3a",
)
@click.argument("deployment", required=False, shell_complete=complete.deployments)
@option(
    "-monitor",
    is_flag=True,
    help="Follow the deployment until it ends. Exits 1 unless it succeeds.",
)
@verbose_option
@json_option
@with_session
def status(session: Session, deployment: str | None, monitor: bool, verbose: bool, as_json: bool) -> int:
    """List deployments, or show one: the progress of each group, and what delays it.

    DEPLOYMENT is an id or a unique prefix of one.
    """
    if deployment is None:
        if monitor:
            raise InvalidInput("specify which deployment to follow; `encamp deployment list` lists them")
        _list(session, "", "", verbose, as_json)
        return 0
    row = resolve.deployment(session, deployment)
    console = session.console
    if monitor:
        if as_json:
            raise InvalidInput("-monitor has no JSON output; omit either -json or -monitor")
        return _follow(session, row, verbose)
    if as_json:
        allocs = session.call(DEPLOYMENT_ALLOCS, id=row.id).allocations
        console.json({"Deployment": row, "Allocations": allocs})
        return 0
    console.lines(view.whole(row, verbose=verbose))
    if row.status != DeploymentStatus.SUCCESSFUL:
        allocs = session.call(DEPLOYMENT_ALLOCS, id=row.id, namespace=row.namespace).allocations
        console.section("Trouble", list(map(clean, why_bad(allocs, row.job_version, row.status_description))))
    if row.active and row.needs_promotion:
        console.line(
            f"\n`encamp job promote {shlex.quote(row.job_id)}` promotes its canaries once they are healthy."
        )
    return 0


@command("promote", example="encamp deployment promote 5f3a\nencamp deployment promote -group web 5f3a")
@click.argument("deployment", shell_complete=complete.deployments)
@option("-group", "groups", multiple=True, help="Promote only this group. Can be repeated.")
@option("-detach", is_flag=True, help="Do not follow the deployment.")
@verbose_option
@json_option
@with_session
def promote(
    session: Session, deployment: str, groups: tuple[str, ...], detach: bool, verbose: bool, as_json: bool
) -> int:
    """Promote the canaries, and deploy the new version to the remaining allocations. All canaries must be healthy.

    Follows the deployment to its end.
    """
    return promoted(session, deployment, groups, detach, verbose, as_json)


def promoted(
    session: Session, deployment: str, groups: tuple[str, ...], detach: bool, verbose: bool, as_json: bool
) -> int:
    """Promote a deployment, and follow it."""
    row = resolve.deployment(session, deployment)
    if not detach:
        require_verdicts(session)
    try:
        answer = session.call(
            DEPLOYMENT_PROMOTE, deployment_id=row.id, all=not groups, groups=groups, namespace=row.namespace
        )
    except InvalidInput as error:
        allocs = session.call(DEPLOYMENT_ALLOCS, id=row.id, namespace=row.namespace).allocations
        lines = view.unready_canaries(row, allocs, groups, verbose)
        raise InvalidInput("\n".join([error.message, *lines]), **error.details) from error
    if as_json:
        session.console.json(answer)
    if detach:
        if not as_json:
            session.console.line(f"Evaluation ID: {answer.eval_id}")
        return 0
    return _follow(session, row, verbose)


def _follow(session: Session, row: Deployment, verbose: bool) -> int:
    """To its end, also past canaries that wait for a person."""
    follower = ChangeFollower(session, row.namespace, verbose=verbose)
    result = follower.change(
        row.job_id, passes=(Verdict.PROMOTABLE,), deployment_id=row.id, skips_routes=True
    )
    return exit_code(result.outcome)


def _steering(
    name: str, help_: str, method: Operation[Any, DeploymentUpdateResponse], done: str, **fields: Any
) -> click.Command:
    """`encamp deployment NAME`. `done`: the end of the sentence that it prints."""

    @command(name, help=help_, example=f"encamp deployment {name} 5f3a")
    @click.argument("deployment", shell_complete=complete.deployments)
    @json_option
    @with_session
    def steer(session: Session, deployment: str, as_json: bool) -> None:
        row = resolve.deployment(session, deployment)
        answer = session.call(method, deployment_id=row.id, namespace=row.namespace, **fields)
        lines = [f'Deployment "{row.id[:8]}" of job "{row.job_id}" {done}']
        if answer.reverted_job_version is not None:
            lines.append(f'Job "{row.job_id}" was reverted; its new version is {answer.reverted_job_version}')
        session.show(answer, lines, as_json=as_json)

    return steer


fail = _steering(
    "fail",
    "Mark a deployment as failed. With auto_revert, the job returns to its newest stable version.",
    DEPLOYMENT_FAIL,
    "was marked as failed",
)
pause = _steering(
    "pause",
    "Pause a deployment: it replaces no more allocations until it is resumed. Its deadline is suspended too.",
    DEPLOYMENT_PAUSE,
    "is paused; `encamp deployment resume` resumes it",
    pause=True,
)
resume = _steering(
    "resume",
    "Resume a paused deployment; its progress deadline restarts.",
    DEPLOYMENT_PAUSE,
    "was resumed",
    pause=False,
)


def unblock(_: Entry) -> click.Command:
    """Made when it is called, so that the other commands do not load the messages of regions."""
    return _steering(
        "unblock",
        "Mark the blocked deployment of a multiregion job as successful, in every region in which it is blocked.",
        DEPLOYMENT_UNBLOCK,
        "is unblocked",
    )
