"""`encamp alloc logs`: the output of one task. For a job, it passes on to `job logs`."""

import sys
from functools import partial
from typing import Any

import click

from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, option
from daemon.cli.logs.options import (
    LINE_COUNT,
    TAIL_LINES,
    all_option,
    grep_option,
    since_option,
    split_count,
    timestamps_option,
)
from daemon.cli.lookup import alloc_choice, complete, targets
from daemon.cli.project_folder import defaults_to_folder
from daemon.cli.terminal.console import write_raw
from daemon.model.alloc import Allocation
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.job import Job
lazy from daemon.cli.commands.job import logs as job_logs
lazy from daemon.cli.logs.merged import Output, merge

tail_option = option(
    "-tail", is_flag=True, help="Print only the end: the last 10 lines, or the amount set by -n or -c."
)
lines_option = option("-n", "lines", type=LINE_COUNT, help="Print only the last N lines.")
bytes_option = option("-c", "count_bytes", type=click.IntRange(min=0), help="Print only the last N bytes.")
job_option = complete.job_option("Use the newest allocation of this job, preferably a running one.")


@command(
    "logs",
    example="encamp logs -f shop/web\nencamp logs -tail -grep ERROR shop\nencamp alloc logs -stderr -n 50 8a1f server",
)
@click.argument(
    "alloc", required=False, metavar="[JOB[/GROUP]|ALLOC]", shell_complete=complete.jobs_and_allocs
)
@click.argument("task_argument", required=False, metavar="[TASK]")
@defaults_to_folder("alloc", lambda given: not given["job"])
@option(
    "-f",
    "follow",
    is_flag=True,
    help="Continue to print new output. Without -stdout or -stderr, print both.",
)
@option("-stdout", is_flag=True, help="Print standard output. This is the default for an allocation.")
@option("-stderr", is_flag=True, help="Print standard error.")
@tail_option
@lines_option
@bytes_option
@job_option
@option("-group", default="", help="With a job: use only this group.")
@option("-task", default="", help="Task to use, if there are several.")
@grep_option
@all_option
@timestamps_option
@since_option
@with_session
def logs(
    session: Session,
    /,
    alloc: str | None,
    task_argument: str | None,
    tail: bool,
    job: str,
    count_bytes: int | None,
    **wishes: Any,
) -> None:
    """Show the output of an allocation's task exactly as the task wrote it.

    For JOB or JOB/GROUP, it shows all tasks, as `job logs` does.
    """
    if tail and alloc and task_argument and not job:
        counted = split_count(alloc, task_argument)
        if counted is not None and not _is_task(session, alloc, task_argument):
            alloc, wishes["lines"] = counted
            task_argument = None
    if job and alloc:
        # With -job the first argument is the task.
        task_argument, alloc = alloc, None
    wishes["task"] = wishes["task"] or task_argument or ""
    if tail and wishes["lines"] is None and count_bytes is None:
        wishes["lines"] = TAIL_LINES
    _check(count_bytes, wishes)
    try:
        picked = _pick(session, alloc, job, wishes["group"], wishes["task"])
    except NotFound as error:
        hint = "`encamp job logs -all JOB` also has the logs of allocations that were garbage collected"
        raise NotFound(f"{error.message}. {hint}") from None
    if picked is not None:
        _of_allocation(session, *picked, count_bytes=count_bytes, **wishes)
    elif count_bytes is not None:
        raise InvalidInput("-c is for the log of one allocation; for a job, use -n")
    else:
        job_logs.show(session, alloc or "", **wishes)


def _check(count_bytes: int | None, wishes: dict[str, Any]) -> None:
    if wishes["stdout"] and wishes["stderr"]:
        raise InvalidInput("-stdout and -stderr are mutually exclusive; -f alone follows both")
    if wishes["lines"] is not None and count_bytes is not None:
        raise InvalidInput("-n and -c are mutually exclusive")
    if count_bytes is not None and (wishes["timestamps"] or wishes["since_ns"]):
        raise InvalidInput("-timestamps and -since work on lines; use -n instead of -c")


def _is_task(session: Session, prefix: str, task: str) -> bool:
    """Whether the words are an allocation and its task."""
    allocs = targets.allocations_with_prefix(session, prefix)
    return any(task in alloc.task_states or task in alloc.allocated_resources.tasks for alloc in allocs)


def _pick(
    session: Session, typed: str | None, job: str, group: str, task: str
) -> tuple[Allocation, Job | None] | None:
    """None: the user means all allocations of a job or a group."""
    if job:
        return alloc_choice.choose(session, job, job=True, group=group, task=task)
    if not typed:
        raise InvalidInput("specify a job, a group as JOB/GROUP, or an allocation")
    alloc = targets.allocation_meant(session, typed)
    return None if alloc is None else alloc_choice.in_full(session, alloc)


def _of_allocation(
    session: Session,
    chosen: Allocation,
    spec: Job | None,
    *,
    stdout: bool,
    stderr: bool,
    count_bytes: int | None,
    task: str,
    group: str,
    grep: str,
    everything: bool,
    **wishes: Any,
) -> None:
    if grep or everything:
        raise InvalidInput("-grep and -all are for JOB or JOB/GROUP, and not for one allocation")
    name = alloc_choice.choose_task(chosen, spec, task)
    wishes |= {"id": chosen.id, "namespace": chosen.namespace, "task": name}
    wishes["reports_gap"] = bool(wishes["since_ns"])
    if count_bytes is not None:
        wishes |= {"offset": count_bytes, "origin": "end"}
    files = {"stderr" if stderr else "stdout": sys.stdout}
    if wishes["follow"] and not (stdout or stderr):
        files["stderr"] = sys.stderr
    merge([Output(session, partial(write_raw, file), type=kind, **wishes) for kind, file in files.items()])
