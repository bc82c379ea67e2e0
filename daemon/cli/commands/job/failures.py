"""`encamp job failures`: what has gone wrong with a job in the last seven days."""

import time

from msgspec.structs import replace

from daemon.api.failures import JOB_FAILURES
from daemon.cli.commands.usage import memory_curve
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option
from daemon.cli.lookup import resolve, targets
from daemon.cli.project_folder import job_argument
from daemon.cli.terminal.text import clean, many
from daemon.cli.views.failures import details
from daemon.model.errors import NotFound


@command("failures", example="encamp job failures web\nencamp job failures -json nightly")
@job_argument(metavar="JOB[/GROUP]")
@json_option
@with_session
def failures(session: Session, job: str, as_json: bool) -> None:
    """Show the failures of a job and its launches in the last seven days: cause, last error output and memory.

    Repeats of one cause are counted. The history outlasts garbage collection; a collected job needs its full id.
    """
    session, job = resolve.in_namespace(session, job)
    namespace, console = session.namespace, session.console
    group = ""
    try:
        found = session.call(JOB_FAILURES, id=job)
    except NotFound:
        stub, group = targets.locate(session, job)
        namespace = stub.namespace
        found = session.call(JOB_FAILURES, id=stub.id, namespace=namespace)
    if group:
        found = replace(
            found, failures=tuple(failure for failure in found.failures if failure.group == group)
        )
    if as_json:
        console.json(found.failures)
        return
    subject = f'Group "{found.job_id}/{group}"' if group else f'Job "{found.job_id}"'
    count = sum(each.count for each in found.failures)
    console.line(
        f"{clean(subject)} has had {many(count, 'failure') if count else 'no failure'} in the last "
        f"seven days."
    )
    for each in found.failures:
        console.lines([*details(each, time.time_ns()), *memory_curve(session, namespace, found.job_id, each)])
    if count and found.output_hidden:
        console.note("The output of tasks is not shown, because your token lacks read-logs.")
