"""`encamp alloc logs`: the output of one task."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial
from typing import Any

import click

from daemon.api.alloc_files import FS_LOGS
from daemon.cli import alloc_choice, complete
from daemon.cli.console import write_raw
from daemon.cli.durations import SINCE
from daemon.cli.framework import command, option
from daemon.cli.logs.pump import Source, pump, read_all, read_tail
from daemon.cli.node_stream import NodeStream
from daemon.cli.session import Session
from daemon.cli.with_session import with_session
from daemon.model.errors import InvalidInput, NotFound

TAIL_LINES = 10
tail_option = option(
    "-tail", is_flag=True, help="Print only the end: the last 10 lines, or the amount set by -n or -c."
)
lines_option = option("-n", "lines", type=click.IntRange(min=0), help="Print only the last N lines.")
bytes_option = option("-c", "count_bytes", type=click.IntRange(min=0), help="Print only the last N bytes.")
job_option = option(
    "-job",
    default="",
    metavar="JOB",
    help="Use the newest allocation of this job, preferably a running one.",
    shell_complete=complete.jobs,
)
timestamps_option = option("-timestamps", is_flag=True, help="Prefix each line with its timestamp.")
since_option = option(
    "-since",
    "since_ns",
    type=SINCE,
    default=0,
    help="Print only what was written in this duration, such as 10m, or from this time on, such as 2026-01-31T14:00.",
)


@command("logs", example="encamp alloc logs -f 8a1f\nencamp logs -stderr -n 50 -job web -task server")
@click.argument("alloc", required=False, shell_complete=complete.allocs)
@click.argument("task_argument", required=False, metavar="[TASK]")
@option(
    "-f",
    "follow",
    is_flag=True,
    help="Continue to print new output. Without -stdout or -stderr, print both.",
)
@option("-stdout", is_flag=True, help="Print standard output. This is the default.")
@option("-stderr", is_flag=True, help="Print standard error.")
@tail_option
@lines_option
@bytes_option
@job_option
@option("-group", default="", help="With -job: use an allocation of this group.")
@option("-task", default="", help="Task to use, if the allocation has several.")
@timestamps_option
@since_option
@with_session
def logs(
    session: Session,
    alloc: str | None,
    task_argument: str | None,
    follow: bool,
    stdout: bool,
    stderr: bool,
    tail: bool,
    lines: int | None,
    count_bytes: int | None,
    job: str,
    group: str,
    task: str,
    timestamps: bool,
    since_ns: int,
) -> None:
    """Show the output of a task exactly as the task wrote it."""
    if stdout and stderr:
        raise InvalidInput("-stdout and -stderr are mutually exclusive; -f alone follows both")
    if lines is not None and count_bytes is not None:
        raise InvalidInput("-n and -c are mutually exclusive")
    if count_bytes is not None and (timestamps or since_ns):
        raise InvalidInput("-timestamps and -since work on lines; use -n instead of -c")
    if job and alloc:
        # With -job the first argument is the task.
        task_argument, alloc = alloc, None
    try:
        chosen, spec = alloc_choice.choose(
            session, job or alloc, job=bool(job), group=group, task=task or task_argument or ""
        )
    except NotFound as error:
        hint = "`encamp job logs -all JOB` also has the logs of allocations that were garbage collected"
        raise NotFound(f"{error.message}. {hint}") from None
    name = alloc_choice.choose_task(chosen, spec, task or task_argument or "")
    at = {"id": chosen.id, "namespace": chosen.namespace, "task": name}
    if tail and lines is None and count_bytes is None:
        lines = TAIL_LINES
    kinds = ["stderr"] if stderr else ["stdout", "stderr"] if follow and not stdout else ["stdout"]
    if timestamps or since_ns:
        from daemon.cli.logs.merged import Output, merge

        wishes: dict[str, Any] = {
            "timestamps": timestamps,
            "since_ns": since_ns,
            "lines": lines,
            "follow": follow,
            **at,
        }
        merge([Output(session, _writer(kind, kinds), type=kind, **wishes) for kind in kinds])
        return
    if follow:
        _follow(session, at, kinds, lines, count_bytes)
        return
    for kind in kinds:
        _print(session, {**at, "type": kind}, lines, count_bytes)


def _writer(kind: str, kinds: list[str]) -> Callable[[bytes], None]:
    return partial(write_raw, sys.stderr if kind == "stderr" and len(kinds) > 1 else sys.stdout)


def _print(session: Session, at: dict[str, str], lines: int | None, count_bytes: int | None) -> None:
    if lines is not None:
        session.console.write_bytes(read_tail(session, FS_LOGS, lines, **at))
    elif count_bytes is not None:
        session.console.write_bytes(read_all(session, FS_LOGS, offset=count_bytes, origin="end", **at))
    else:
        with NodeStream(session, FS_LOGS, **at) as stream:
            while (data := stream.recv()) is not None:
                session.console.write_bytes(data)


def _follow(
    session: Session, at: dict[str, str], kinds: list[str], lines: int | None, count_bytes: int | None
) -> None:
    sources: list[Source] = []
    try:
        for kind in kinds:
            sources.append(_source(session, {**at, "type": kind}, lines, count_bytes))
            sources[-1].show = _writer(kind, kinds)
        pump(sources)
    finally:
        for source in sources:
            source.stream.__exit__(None, None, None)


def _source(
    session: Session, at: dict[str, str], lines: int | None, count_bytes: int | None = None
) -> Source:
    """Follow a log from its start, or from its last bytes or lines."""
    if lines is not None:
        window = max(64 * 1024, lines * 1024)
        stream = NodeStream(session, FS_LOGS, follow=True, offset=window, origin="end", **at)
        return Source(stream, show=lambda data: None, tail=lines, window=window)
    if count_bytes is not None:
        stream = NodeStream(session, FS_LOGS, follow=True, offset=count_bytes, origin="end", **at)
    else:
        stream = NodeStream(session, FS_LOGS, follow=True, **at)
    return Source(stream, show=lambda data: None)
