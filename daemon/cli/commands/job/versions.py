"""Versions and deployments of one job: `encamp job promote`, `deployments`, `revert`, `start` and `tag`."""

import shlex
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

import click

from daemon.api.deployments import (
    JOB_DEPLOYMENTS,
    JOB_LATEST_DEPLOYMENT,
    JOB_REVERT,
    JOB_REVERT_PLAN,
    JOB_TAG,
    RollbackPlan,
)
from daemon.api.job_list import JobStub
from daemon.api.jobs import JOB_VERSIONS
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.lookup import complete, resolve
from daemon.cli.project_folder import job_argument
from daemon.cli.release.revert import Revert, data_options, reverted
from daemon.cli.terminal.text import boolean, iso, render, table
from daemon.cli.views import deployments as view
from daemon.model.errors import Conflict, EncampError, InvalidInput, NotFound, PermissionDenied
lazy from daemon.cli.commands.deployments import promoted
lazy from daemon.cli.images.shipment import fetch_for_revert
lazy from daemon.state.job_versions import version_to_start


@command("promote", example="encamp job promote web")
@click.argument("job", shell_complete=complete.jobs)
@option("-group", "groups", multiple=True, help="Promote only this group. Can be repeated.")
@option("-detach", is_flag=True, help="Do not follow the deployment.")
@verbose_option
@json_option
@with_session
def promote(
    session: Session, job: str, groups: tuple[str, ...], detach: bool, verbose: bool, as_json: bool
) -> int:
    """Promote a job's canaries, and deploy the new version to the remaining allocations. All canaries must be healthy.

    Follows the deployment to its end; exits 1 when it fails.
    """
    stub = resolve.job(session, job)
    row = session.call(JOB_LATEST_DEPLOYMENT, id=stub.id, namespace=stub.namespace).deployment
    if row is None:
        raise InvalidInput(f'job "{stub.id}" has no deployment, and so no canaries to promote')
    return promoted(session, row.id, groups, detach, verbose, as_json)


@command("deployments", example="encamp job deployments web\nencamp job deployments -latest web")
@job_argument()
@option("-latest", is_flag=True, help="Show only the newest deployment, with its groups.")
@option("-all", "all_", is_flag=True, help="Include deployments of earlier jobs with the same id.")
@verbose_option
@json_option
@with_session
def deployments(session: Session, job: str, latest: bool, all_: bool, verbose: bool, as_json: bool) -> None:
    """List the deployments of a job, newest first."""
    stub = resolve.job(session, job)
    rows = session.call(JOB_DEPLOYMENTS, id=stub.id, namespace=stub.namespace).deployments
    if not all_:
        rows = tuple(row for row in rows if row.job_create_index == stub.create_index)
    console = session.console
    if as_json:
        console.json((rows[0] if rows else None) if latest else rows)
    elif latest and rows:
        console.lines(view.whole(rows[0], verbose=verbose))
    else:
        console.lines(view.deployment_list(rows, verbose=verbose))


@command("revert", example="encamp job revert web 3\nencamp job revert -tag good web")
@click.argument("job", shell_complete=complete.jobs)
@click.argument("version", type=click.IntRange(min=0), required=False)
@option("-tag", default="", help="Restore the version with this tag.")
@option("-prior-version", "prior", type=int, default=None, help="Revert only if this is the current version.")
@data_options
@option("-detach", is_flag=True, help="Do not follow the deployment.")
@verbose_option
@json_option
@with_session
def revert(
    session: Session, /, job: str, version: int | None, tag: str, prior: int | None, **options: Any
) -> int:
    """Restore an earlier version of a job, as a new version, and follow it until it is healthy.

    `encamp releases JOB` lists the versions. The job keeps its values, unless that version differs in nothing else.
    """
    stub = resolve.job(session, job)
    at: dict[str, Any] = {"namespace": stub.namespace}
    if (version is None) == (not tag):
        raise InvalidInput(
            f"specify a version, or -tag NAME; `encamp rollback {shlex.quote(stub.id)}` returns to the last stable one"
            + _kept_versions(session, stub)
        )
    if version is None:
        version = _tagged(session, stub.id, tag, at)
    revert = Revert(session=session, stub=stub, **options)
    if revert.with_data or revert.dry_run:
        ask = partial(session.call, JOB_REVERT_PLAN, job_id=stub.id, with_data=revert.with_data, **at)
        return revert.planned(
            partial(_checked_plan, partial(ask, job_version=version), prior), preserve_counts=False
        )
    if version == stub.version:
        raise InvalidInput(
            f'job "{stub.id}" is at version {version} already; '
            f"`encamp releases {shlex.quote(stub.id)}` lists the others"
        )
    _fetch_images(session, stub, version)
    return _bring_back(revert, version, prior)


def _checked_plan(ask: Callable[[], RollbackPlan], prior: int | None) -> RollbackPlan:
    plan = ask()
    if prior not in (None, plan.current_version):
        raise Conflict(
            f'nothing was changed: job "{plan.job.id}" is at version {plan.current_version}, not {prior}'
        )
    return plan


def _kept_versions(session: Session, stub: JobStub) -> str:
    """A table of the job's versions, after a line break; "" if the caller may not read them."""
    try:
        versions = session.call(JOB_VERSIONS, id=stub.id, namespace=stub.namespace).versions
    except EncampError:
        return ""
    rows = [[str(job.version), boolean(job.stable), iso(job.submit_time_ns)] for job in versions]
    return "".join(f"\n{line}" for line in render(table(("Version", "Stable", "Submitted"), rows)))


@command("start", example="encamp job start web")
@click.argument("job", shell_complete=complete.jobs)
@option("-detach", is_flag=True, help="Do not follow the job.")
@verbose_option
@json_option
@with_session
def start(session: Session, /, job: str, **options: Any) -> int:
    """Start a stopped job again, unchanged, and follow it until it is healthy."""
    stub = resolve.job(session, job)
    if not stub.stop:
        raise InvalidInput(
            f'job "{stub.id}" is not stopped; `encamp job restart {shlex.quote(stub.id)}` restarts its tasks'
        )
    versions = session.call(JOB_VERSIONS, id=stub.id, namespace=stub.namespace).versions
    last = version_to_start(versions)
    return _bring_back(Revert(session=session, stub=stub, **options), last, stub.version)


def _fetch_images(session: Session, stub: JobStub, version: int) -> None:
    """Raises InvalidInput, if a node cannot get a pinned image of that version."""
    with suppress(PermissionDenied):
        for earlier in session.call(JOB_VERSIONS, id=stub.id, namespace=stub.namespace).versions:
            if earlier.version == version and earlier.has_pins:
                fetch_for_revert(session, earlier)


def _bring_back(revert: Revert, version: int, prior: int | None) -> int:
    """Register an earlier version as a new one, and follow it."""
    session, stub = revert.session, revert.stub
    at: dict[str, Any] = {"namespace": stub.namespace}
    answer = session.call(JOB_REVERT, job_id=stub.id, job_version=version, enforce_prior_version=prior, **at)
    for warning in answer.warnings:
        session.console.warn(warning)
    session.console.progress_to_stderr = revert.as_json
    session.console.progress([f'Job "{stub.id}": version {version} {reverted(answer, stub.version)}'])
    if (revert.detach or not answer.eval_id) and not revert.as_json:
        session.console.line(f"Evaluation ID: {answer.eval_id or '<none>'}")
    return revert.follow(answer)


def _tagged(session: Session, job_id: str, tag: str, at: dict[str, Any]) -> int:
    listed = session.call(JOB_VERSIONS, id=job_id, **at).versions
    for each in listed:
        if each.version_tag is not None and each.version_tag.name == tag:
            return each.version
    known = ", ".join(each.version_tag.name for each in listed if each.version_tag is not None) or "none"
    raise NotFound(f'job "{job_id}" has no version with the tag "{tag}"; its tags: {known}')


@command("apply", example="encamp job tag apply -name good -version 3 web")
@click.argument("job", shell_complete=complete.jobs)
@option("-name", required=True, help="Name of the tag.")
@option(
    "-version",
    type=click.IntRange(min=0),
    default=None,
    help="Version to tag. Default: the latest.",
)
@option("-description", default="", help="Description of the version.")
@with_session
def tag_apply(session: Session, job: str, name: str, version: int | None, description: str) -> None:
    """Tag a version of a job. Tagged versions are never garbage collected."""
    stub = resolve.job(session, job)
    answer = session.call(
        JOB_TAG,
        job_id=stub.id,
        name=name,
        version=version,
        description=description,
        namespace=stub.namespace,
    )
    session.console.line(f'Version {answer.version} of job "{stub.id}" is tagged "{name}"')


@command("unset", example="encamp job tag unset -name good web")
@click.argument("job", shell_complete=complete.jobs)
@option("-name", required=True, help="Tag to remove.")
@with_session
def tag_unset(session: Session, job: str, name: str) -> None:
    """Remove a tag from its version. The version can then be garbage collected like any other."""
    stub = resolve.job(session, job)
    session.call(JOB_TAG, job_id=stub.id, name=name, unset=True, namespace=stub.namespace)
    session.console.line(f'Removed the tag "{name}" from job "{stub.id}"')
