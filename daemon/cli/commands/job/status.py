"""`encamp job status`: lists jobs, or shows one."""

from contextlib import suppress
from functools import partial

import click

from daemon.api.job_list import JOB_LIST
from daemon.cli.connection.session import PAGE, Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, filter_option, json_option, option, short_option, verbose_option
from daemon.cli.lookup import complete
from daemon.cli.project_folder import defaults_to_folder
from daemon.cli.terminal.result_filters import filtered
from daemon.cli.views import jobs as view
from daemon.model.errors import EncampError, InvalidInput, NotFound
from daemon.model.summary import LAUNCH_OUTCOMES
from daemon.model.wording import some_names
lazy from daemon.cli.commands import any_status
lazy from daemon.cli.commands.job import details as one_job
lazy from daemon.cli.commands.job import launches as job_launches


@command(
    "status",
    example="encamp job status\nencamp job status -evals web\nencamp job status -launches -failed encode",
)
@click.argument("job", required=False, shell_complete=complete.jobs)
@defaults_to_folder("job", lambda given: False)
@option("-evals", "with_evals", is_flag=True, help="Also show the job's evaluations.")
@option("-all-allocs", is_flag=True, help="Also show terminated allocations of earlier versions.")
@option(
    "-launches",
    is_flag=True,
    help="List all launches of a periodic or parameterized job, with outcome and meta.",
)
@option("-outcome", type=click.Choice(LAUNCH_OUTCOMES), help="List only the launches with this outcome.")
@option("-failed", is_flag=True, help="Short for -outcome failed.")
@short_option
@filter_option
@verbose_option
@json_option
@with_session
def status(
    session: Session,
    job: str | None,
    with_evals: bool,
    all_allocs: bool,
    launches: bool,
    outcome: str | None,
    failed: bool,
    is_short: bool,
    verbose: bool,
    as_json: bool,
) -> None:
    """List jobs, or show one job with its groups and allocations.

    JOB is an id or a unique prefix of one; JOB/GROUP lists only that group's allocations. `encamp status` also takes
    the id of an allocation, a node, an evaluation or a deployment.
    """
    if failed and outcome not in (None, "failed"):
        raise InvalidInput(f"-failed contradicts -outcome {outcome}; give only one of them")
    if launches or outcome or failed:
        _list_launches(session, job, "failed" if failed else outcome or "", as_json)
    elif job is None:
        _list(session, as_json)
    else:
        try:
            one_job.show(session, job, with_evals, all_allocs, verbose, as_json, is_short=is_short)
        except NotFound:
            if not as_json and one_job.show_unregistered(session, job, verbose):
                return
            ctx = click.get_current_context()
            if ctx.parent is not ctx.find_root():
                raise
            if not any_status.show(session, job, is_short=is_short, verbose=verbose, as_json=as_json):
                raise


def _list(session: Session, as_json: bool) -> None:
    stubs = filtered(session.jobs())
    everywhere = session.settings.namespace == "*"
    session.show(stubs, partial(view.job_list, all_namespaces=everywhere), as_json=as_json)
    if not (stubs or everywhere or as_json):
        _note_other_namespaces(session)


def _list_launches(session: Session, job: str | None, outcome: str, as_json: bool) -> None:
    if job is None:
        raise InvalidInput("name the job whose launches to list; `encamp job status` lists the jobs")
    job_launches.show(session, job, outcome, as_json=as_json)


def _note_other_namespaces(session: Session) -> None:
    with suppress(EncampError):
        listed = session.call(JOB_LIST, namespace="*", per_page=PAGE).jobs
        if others := {stub.namespace for stub in listed} - {session.namespace or "default"}:
            session.console.note(
                f"There are jobs in {some_names(sorted(others))}; `encamp job status -namespace '*'` lists them."
            )
