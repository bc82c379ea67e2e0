"""`encamp job allocs`: the allocations of all versions of a job."""

import time
from functools import partial

from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option, verbose_option
from daemon.cli.lookup import targets
from daemon.cli.project_folder import job_argument
from daemon.cli.views import jobs as view


@command("allocs", example="encamp job allocs web\nencamp job allocs -all web")
@job_argument(metavar="JOB[/GROUP]")
@option("-all", "all_", is_flag=True, help="Include allocations of earlier jobs with the same id.")
@verbose_option
@json_option
@with_session
def allocs(session: Session, job: str, all_: bool, verbose: bool, as_json: bool) -> None:
    """List the allocations of all versions of a job."""
    stub, group = targets.locate(session, job)
    found = session.allocations(job=stub.id, namespace=stub.namespace)
    rows = [each for each in found if all_ or each.create_index >= stub.create_index]
    rows = [alloc for alloc in rows if group in ("", alloc.task_group)]
    table = partial(
        view.alloc_table, now_ns=time.time_ns(), by_name=session.console.is_terminal, verbose=verbose
    )
    session.show(rows, table if rows else "No allocations placed", as_json=as_json)
