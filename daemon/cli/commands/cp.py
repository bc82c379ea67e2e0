"""`encamp cp`: copies files and folders between this machine and a task."""

import os
import shlex
import signal
from contextlib import AbstractContextManager

import click

from daemon.api.allocs import ALLOC_GET
from daemon.api.task_access import ALLOC_COPY
from daemon.cli import signals
from daemon.cli.access import destination, transfer
from daemon.cli.access.places import Place, parse_places
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import namespace_hint, with_session
from daemon.cli.framework import command, option
from daemon.cli.lookup import alloc_choice
from daemon.cli.terminal.meter import Meter
from daemon.copying.receiver import name_of
from daemon.copying.records import CopyError
from daemon.model.alloc import Allocation
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.model.wording import many
from daemon.rpc.heap import keep_buffers
from plugins.sizes import size


@command("cp", example="encamp cp dump.sql shop/db:/tmp/\nencamp cp shop/web:/app/reports .")
@click.argument("source", type=click.Path(readable=False))
@click.argument("target", metavar="DESTINATION", type=click.Path(readable=False))
@option("-task", default="", help="Task to use, if the group has several.")
@with_session
def cp(session: Session, source: str, target: str, task: str) -> int:
    """Copy a file or a folder to a running task, or from it, as the task's user.

    One side is JOB:PATH, JOB/GROUP:PATH or ALLOC:PATH. If the destination is an existing folder, the copy goes into
    it; a source that ends with `/.` copies only its contents. Files are replaced when their copy is complete.
    """
    origin, goal = parse_places(source, target)
    is_upload = bool(goal.target)
    remote = goal if is_upload else origin
    if is_upload:
        os.stat(origin.path)
    try:
        alloc, task = _choose(session, remote, task)
    except PermissionDenied as error:
        # that capability would only let it find the instances
        if error.details.get("capability") == "alloc-forward":
            raise PermissionDenied(
                "`cp` is refused: it needs the capabilities read-job and alloc-exec"
            ) from None
        raise
    keep_buffers()
    name = name_of(origin.path)
    fields = {"path": remote.path, "is_upload": is_upload, "name": name if is_upload else ""}
    try:
        with (
            _cleaning_up_at_signals(),
            Meter() as meter,
            session.stream(ALLOC_COPY, id=alloc.id, namespace=alloc.namespace, task=task, **fields) as stream,
        ):
            progress = transfer.Progress(meter, session.console.warn)
            if is_upload:
                transfer.upload(stream, origin.path, progress)
            else:
                transfer.download(stream, goal.path, name, progress)
    except CopyError as error:
        raise InvalidInput(str(error)) from None
    session.console.line(f"Copied {many(progress.files, 'file')} ({size(progress.copied_bytes)}) to {target}")
    if progress.failures:
        raise InvalidInput(f"the copy is incomplete: {progress.failures} of the entries could not be read")
    return 0


def _choose(session: Session, remote: Place, task: str) -> tuple[Allocation, str]:
    """The newest available instance, or else the newest that runs, and its task."""
    with namespace_hint(session, remote.target):
        chosen = destination.find(session, remote.target)
    instances = chosen.instances(session)
    if not instances:
        raise NotFound(
            f"{chosen} has no running instance; `encamp job why {shlex.quote(chosen.job_id)}` says why"
        )
    first = instances[0]
    if len(instances) > 1:
        session.console.note(
            f"Using allocation {first.alloc_id[:8]} on {first.node_name}, one of {len(instances)} instances of {chosen}"
        )
    answer = session.call(ALLOC_GET, id=first.alloc_id, namespace=chosen.namespace)
    return answer.allocation, alloc_choice.choose_task(answer.allocation, answer.job, task)


def _cleaning_up_at_signals() -> AbstractContextManager[None]:
    """Turn SIGTERM and SIGHUP into an exit that removes the unfinished file."""
    heeded = [number for number in signals.ENDING if signal.getsignal(number) is not signal.SIG_IGN]
    return signals.handling(heeded, signals.leave)
