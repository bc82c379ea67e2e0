"""`encamp job grep`: the search of both UIs, which the nodes do."""

from typing import Any

import click
import msgspec

from daemon.api.log_search import LAST_LINES_MAX
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.durations import SINCE
from daemon.cli.framework import command, option
from daemon.cli.logs import archived, searched
from daemon.cli.logs.options import since_option, timestamps_option
from daemon.cli.lookup import complete
from daemon.model.monitoring.log_lines import LineFilter


@command(
    "grep",
    example="encamp job grep shop 'order 4711'\nencamp job grep -since 48h -until 24h shop/web 'error|warn'",
)
@click.argument("job", metavar="JOB[/GROUP]", shell_complete=complete.jobs)
@click.argument("text", default="", metavar="[TEXT]")
@since_option
@option(
    "-until",
    "until_ns",
    type=SINCE,
    default=0,
    help="Print only what was written before this time, or longer ago than this duration.",
)
@option("-invert", is_flag=True, help="Print the lines that do not match.")
@option(
    "-n",
    "last",
    type=click.IntRange(1, LAST_LINES_MAX),
    help="Print only the newest N matching lines, of all tasks together.",
)
@option("-f", "follow", is_flag=True, help="Continue to print new lines, unless -until is set.")
@option("-stdout", is_flag=True, help="Search only standard output.")
@option("-stderr", is_flag=True, help="Search only standard error.")
@option("-group", default="", help="Search only this group.")
@option("-task", default="", help="Search only this task.")
@option("-alloc", "alloc_id", default="", metavar="ID", help="Search only the allocation with this full id.")
@timestamps_option
@option("-json", "as_json", is_flag=True, help="Print one line of JSON for each part of the result.")
@with_session
def grep(
    session: Session,
    /,
    job: str,
    text: str,
    since_ns: int,
    until_ns: int,
    invert: bool,
    last: int | None,
    stdout: bool,
    stderr: bool,
    group: str,
    timestamps: bool,
    as_json: bool,
    **choice: Any,
) -> None:
    """Search the output of a job, also that of its launches and terminated allocations. Its nodes do the search.

    A line matches if it has TEXT in any case, as it stands or as a regular expression. Without TEXT, all lines do.
    A warning names each part of the period that was not searched.
    """
    job_id, namespace, group = archived.locate(session, job, group)
    frames = searched.frames(
        session,
        job_id=job_id,
        namespace=namespace,
        group=group,
        type="" if stdout == stderr else "stdout" if stdout else "stderr",
        wanted=LineFilter(text=text, invert=invert, since_ns=since_ns, until_ns=until_ns),
        last=last or 0,
        **choice,
    )
    if as_json:
        for frame in frames:
            session.console.write_bytes(msgspec.json.encode(frame.for_display()) + b"\n")
    elif not searched.show(session, frames, timestamps=timestamps):
        session.console.note("No task of that choice has output in that period")
