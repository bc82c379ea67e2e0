"""`encamp job plan`."""

import os
import shlex
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

import click
from msgspec.structs import replace

from daemon.api.jobs import JOB_PLAN, JobPlanResponse
from daemon.cli import connect, job_file
from daemon.cli.console import Console
from daemon.cli.framework import command, option, settings_of, verbose_option
from daemon.cli.session import Session
from daemon.cli.text import clean
from daemon.cli.uploads.folders import read_folders
from daemon.cli.views import plan as view
from daemon.model.errors import Conflict, DeadlineExceeded, PermissionDenied, Unavailable
from daemon.model.job import Job
from daemon.model.shared_volumes import without_volumes
lazy from daemon.cli.apply.resources import Key, needed
lazy from daemon.cli.compose.local_engine import (
    require_not_in_compose,
    require_settings,
    warn_of_docker_volumes,
)
lazy from daemon.cli.compose.mount_data import check_edits
lazy from daemon.cli.compose.own_node import choose_node
lazy from daemon.cli.compose.rights import require_rights
lazy from daemon.cli.compose.updates import require_admission
lazy from daemon.compose.hidden import hidden_in_plan
lazy from daemon.compose.storage import Needs

PLAN_S = 60.0
CHANGES = 1
FAILED = 255


@command("plan", example="encamp job plan web.hcl", error_code=FAILED)
@job_file.file_options
@job_file.discard_option
@option("-diff/-no-diff", "diff", default=True, help="Show the changes to the job. Default: yes.")
@option("-json-output", is_flag=True, help="Print the result as JSON.")
@verbose_option
@click.pass_context
def plan(ctx: click.Context, /, file: str, diff: bool, json_output: bool, verbose: bool, **given: Any) -> int:
    """Show what `job run` would change, and what could be placed, without submitting the job.

    A job, group or task that is added or removed is only named; -verbose shows its fields.

    Exits 0 when no allocation would change, 1 when some would be created, destroyed or moved, or could not be placed,
    and 255 on an error.
    """
    settings = settings_of(ctx)
    settings.merge_environment(os.environ)
    console = Console(settings.color)
    job, _, needs = job_file.load(console, settings, file=file, **given)
    job = read_folders(job, file).job
    changes = False
    is_refused = False
    new_names: set[str] = set()
    with connect.session(settings, console) as session:
        if needs is not None:
            is_refused = _would_fail(session, job, needs)
            if missing := _missing(session, job, needs):
                console.note(
                    "\n".join(clean(f"`job run` would {action} the {key}.") for key, action in missing)
                )
                changes = True
                new_names = {key.name for key, _ in missing if key.kind == "volume"}
        for region in job.multiregion.names if job.multiregion is not None else [settings.region]:
            ask = partial(
                session.call,
                JOB_PLAN,
                diff=diff or json_output,
                timeout_s=PLAN_S,
                namespace=job.namespace,
                region=region,
            )
            answer = (
                _with_new_volumes(session, ask, job, needs, new_names)
                if needs and new_names
                else ask(job=job)
            )
            changes = changes or bool(view.changes(answer.annotations) or answer.failed_tg_allocs)
            if json_output:
                console.json(answer)
                continue
            if needs is not None and answer.diff is not None:
                answer = replace(
                    answer, diff=hidden_in_plan(answer.diff, needs.deployed_job, needs.private_names)
                )
            for warning in answer.warnings:
                console.warn(warning)
            if job.multiregion is None:
                shown = file if file == "-" else shlex.quote(file)
                console.lines(
                    view.plan(answer, shown, verbose=verbose, with_diff=diff, is_refused=is_refused)
                )
            else:
                # a job has another index in each region
                console.section(f'Region "{region}"', view.dry_run(answer, verbose=verbose, with_diff=diff))
    return CHANGES if changes else 0


def _with_new_volumes(
    session: Session, ask: Callable[..., JobPlanResponse], job: Job, needs: Needs, names: set[str]
) -> JobPlanResponse:
    """The plan of a project whose volumes with these names `job run` would write first."""
    new_volumes = tuple(sorted(names))
    if job.uses_private_network:
        return ask(job=job, new_volumes=new_volumes)
    is_new = job.colocate and needs.deployed_job is None
    if is_new:
        # if no node can take them, the plan without them explains why
        with suppress(Conflict):
            answer = ask(
                job=job, new_volumes=new_volumes, new_volumes_node_id=needs.place.node_id or needs.node_id
            )
            if answer.node_name:
                session.console.note(clean(f"These volumes would be on node {answer.node_name}."))
            return answer
    answer = ask(job=without_volumes(job, names))
    # without its volumes, a new project may go anywhere
    return answer if needs.deployed else replace(answer, node_name="")


def _would_fail(session: Session, job: Job, needs: Needs) -> bool:
    """Make the checks with which `job run` begins, and print the refusal."""
    try:
        _require_rights_of_submitter(session, job, needs)
        # the plan may lack the volumes that do not exist yet
        require_admission(session, job)
        choose_node(session, job, needs)
        require_settings(session, job, needs)
        require_not_in_compose(session, job, needs)
        # a plan needs neither the right to ask a node, nor that node
        with suppress(PermissionDenied, Unavailable, DeadlineExceeded):
            check_edits(session, job, needs)
    except (Conflict, PermissionDenied) as refusal:
        session.console.note(f"`job run` would fail: {refusal.message}")
        return True
    return False


def _missing(session: Session, job: Job, needs: Needs) -> list[tuple[Key, str]]:
    """What `job run` would write before it submits a Compose file, each with the action."""
    warn_of_docker_volumes(session, needs)
    resources = needed(job, needs, is_pinned_later=True)
    return [(each.key, action) for each in resources if (action := each.compare(session).action)]


def _require_rights_of_submitter(session: Session, job: Job, needs: Needs) -> None:
    """If this token may not submit the job at all, another one will. Raises: PermissionDenied."""
    try:
        require_rights(session, job, needs)
    except PermissionDenied as refusal:
        if "register-job" not in refusal.details.get("capabilities", ()):
            raise
