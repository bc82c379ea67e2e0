"""`encamp job status`: lists jobs, or shows one."""

from __future__ import annotations

from contextlib import suppress
from functools import partial

import click

from daemon.api.job_list import JOB_LIST
from daemon.cli import complete
from daemon.cli.framework import command, filter_option, json_option, option, short_option, verbose_option
from daemon.cli.session import PAGE, Session
from daemon.cli.shaping import filtered
from daemon.cli.views import jobs as view
from daemon.cli.with_session import with_session
from daemon.model.errors import EncampError, NotFound
from daemon.model.wording import some_names


@command("status", example="encamp job status\nencamp job status -evals web")
@click.argument("job", required=False, shell_complete=complete.jobs)
@option("-evals", "with_evals", is_flag=True, help="Also show the job's evaluations.")
@option("-all-allocs", is_flag=True, help="Also show terminated allocations of earlier versions.")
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
    is_short: bool,
    verbose: bool,
    as_json: bool,
) -> None:
    """List jobs, or show one job with its groups and allocations.

    JOB is an id or a unique prefix of one; JOB/GROUP lists only that group's allocations. `encamp status` also takes
    the id of an allocation, a node, an evaluation or a deployment.
    """
    if job is None:
        _list(session, as_json)
    else:
        from daemon.cli.commands import one_job

        try:
            one_job.show(session, job, with_evals, all_allocs, verbose, as_json, is_short=is_short)
        except NotFound:
            if not as_json and one_job.show_unregistered(session, job, verbose):
                return
            ctx = click.get_current_context()
            if ctx.parent is not ctx.find_root():
                raise
            from daemon.cli.commands import any_status

            if not any_status.show(session, job, is_short=is_short, verbose=verbose, as_json=as_json):
                raise


def _list(session: Session, as_json: bool) -> None:
    stubs = filtered(stub for page in session.pages(JOB_LIST) for stub in page.jobs)
    everywhere = session.settings.namespace == "*"
    session.show(stubs, partial(view.job_list, all_namespaces=everywhere), as_json=as_json)
    if not (stubs or everywhere or as_json):
        _note_other_namespaces(session)


def _note_other_namespaces(session: Session) -> None:
    with suppress(EncampError):
        listed = session.call(JOB_LIST, namespace="*", per_page=PAGE).jobs
        if others := {stub.namespace for stub in listed} - {session.namespace or "default"}:
            session.console.note(
                f"There are jobs in {some_names(sorted(others))}; `encamp job status -namespace '*'` lists them."
            )
