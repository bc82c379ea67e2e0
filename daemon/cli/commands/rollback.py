"""`encamp rollback`."""

import time
from typing import Any

import click

from daemon.api.allocs import EVAL_LIST
from daemon.api.consequences import data_warnings, rollback_warnings
from daemon.api.deployments import (
    JOB_PLAN_DATA_REVERT,
    JOB_REVERT,
    JOB_REVERT_WITH_DATA,
    JOB_ROLLBACK_PLAN,
    DataRevertPlan,
    RollbackPlan,
)
from daemon.api.jobs import JOB_GET, JobRegisterResponse
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.images.shipment import fetch_for_revert
from daemon.cli.lookup import complete, resolve
from daemon.cli.release.submission import follow_restored, follower_for
from daemon.cli.terminal.confirm import confirm
from daemon.cli.terminal.text import age, clean, iso
from daemon.cli.views.plan import diff_lines
from daemon.jobspec.hidden import hidden_in_diff
from daemon.model.enums import Trigger
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import Job
lazy from daemon.cli.following.volume_follow import follow


@command(
    "rollback", example="encamp rollback shop\nencamp rollback -with-data shop\nencamp rollback -dry-run shop"
)
@click.argument("job", shell_complete=complete.jobs)
@option("-with-data", is_flag=True, help="Also return the volumes to their last backup under that version.")
@option("-snapshot", default="", metavar="ID", help="With -with-data: the backup that has this snapshot.")
@option("-version", type=int, default=None, help="Go on only if it would return to this version.")
@option("-prior-version", "prior", type=int, default=None, help="Go on only if this is the current version.")
@option("-dry-run", is_flag=True, help="Only show what would change.")
@option(
    "-yes",
    is_flag=True,
    help="Do not ask, as it would after an automatic rollback, or before data gets an older image.",
)
@option("-detach", is_flag=True, help="Do not follow the release.")
@verbose_option
@json_option
@with_session
def rollback(
    session: Session,
    job: str,
    with_data: bool,
    snapshot: str,
    version: int | None,
    prior: int | None,
    dry_run: bool,
    yes: bool,
    detach: bool,
    verbose: bool,
    as_json: bool,
) -> int:
    """Return to the last stable version that differs from the current one in more than its counts.

    The job keeps its numbers of replicas, its encrypted values and, without -with-data, its data. Migrations do not
    run again. To choose the version, use `encamp job revert`.
    """
    if (snapshot and not with_data) or (with_data and detach):
        raise InvalidInput("-snapshot needs -with-data, and that cannot be combined with -detach")
    session, job = resolve.in_namespace(session, job)
    stub = resolve.job(session, job)
    if stub.id != job:
        raise NotFound(
            f'no job has the id "{job}", and a rollback takes no prefix. Did you mean "{stub.id}"?'
        )
    console = session.console
    console.progress_to_stderr = as_json
    plan = session.call(JOB_ROLLBACK_PLAN, id=stub.id, namespace=stub.namespace)
    target = plan.job
    _check_expected(plan, version, prior)
    _show_plan(session, plan, "would go" if dry_run else "goes", with_data=with_data)
    fields: dict[str, Any] = {
        "job_id": stub.id,
        "job_version": target.version,
        "enforce_prior_version": plan.current_version,
        "preserve_counts": True,
        "namespace": stub.namespace,
    }
    data = session.call(JOB_PLAN_DATA_REVERT, snapshot=snapshot, **fields) if with_data else None
    if data is not None:
        _show_data_plan(session, data)
    if dry_run:
        if as_json:
            console.json(plan)
        return 0
    if (with_data or plan.data_at_risk or plan.failed_version >= 0) and not yes:
        confirm()
    fetch_for_revert(session, target)
    answer = _revert_with_data(session, data, fields) if data else session.call(JOB_REVERT, **fields)
    shown = set(rollback_warnings(plan, with_data=with_data))
    for warning in answer.warnings:
        if warning not in shown:
            console.warn(warning)
    if as_json:
        console.json(answer)
    if detach or not answer.eval_id:
        console.progress([f"==> It is restored as version {answer.version}"])
        return 0
    follower = follower_for(session, stub.namespace, verbose=verbose, is_brief=True)
    return follow_restored(follower, stub.id, answer, has_switched_data=with_data).exit_code


def _check_expected(plan: RollbackPlan, version: int | None, prior: int | None) -> None:
    if version not in (None, plan.job.version) or prior not in (None, plan.current_version):
        raise Conflict(
            f'nothing was changed: job "{plan.job.id}" would now go from version {plan.current_version} back to '
            f"version {plan.job.version}; look at its differences again"
        )


def _show_data_plan(session: Session, data: DataRevertPlan) -> None:
    taken_ns = data.snapshot.time_ns
    since = f"{iso(taken_ns)} ({age(taken_ns, time.time_ns())})"
    lines = [
        f"==> The data in {', '.join(data.restored)} returns to snapshot {data.snapshot.id}",
        f"    All writes since {since} are given up; they stay as a superseded copy",
    ]
    session.console.progress(list(map(clean, lines)))
    for warning in data_warnings(data):
        session.console.warn(clean(warning))


def _revert_with_data(session: Session, data: DataRevertPlan, fields: dict[str, Any]) -> JobRegisterResponse:
    """Follows the restore, whose switch registers the version."""
    where: dict[str, Any] = {"namespace": fields["namespace"], "allow_stale": False}
    session.call(JOB_REVERT_WITH_DATA, snapshot=data.snapshot.id, **fields)
    follow(session, data.volume_id[:8], detach=False, namespace=fields["namespace"])
    job = session.call(JOB_GET, id=fields["job_id"], **where).job
    evaluations = session.call(EVAL_LIST, job=job.id, **where).evaluations
    of_switch = (evaluation for evaluation in evaluations if evaluation.create_index == job.job_modify_index)
    return JobRegisterResponse(
        index=job.job_modify_index,
        eval_id=next(
            (evaluation.id for evaluation in of_switch if evaluation.triggered_by == Trigger.JOB_REGISTER), ""
        ),
        eval_create_index=job.job_modify_index,
        job_modify_index=job.job_modify_index,
        version=job.version,
        warnings=data.warnings,
    )


def _show_plan(session: Session, plan: RollbackPlan, verb: str, *, with_data: bool) -> None:
    console, target = session.console, plan.job
    current = session.call(JOB_GET, id=target.id, namespace=target.namespace).job
    origin, goal = _version(current, current.submit_time_ns), _version(target, plan.submit_time_ns)
    console.progress([clean(f'==> Job "{target.id}" {verb} from {origin} back to {goal}')])
    console.progress(diff_lines(hidden_in_diff(plan.diff, current, target), brief=True))
    for warning in rollback_warnings(plan, with_data=with_data):
        console.warn(clean(warning))


def _version(job: Job, submit_time_ns: int) -> str:
    commit = f", commit {job.commit[:12]}" if job.commit else ""
    return f"version {job.version} ({iso(submit_time_ns)}{commit})"
