"""The progress and the outcome of batch work, for people. Pure."""

import shlex

from daemon.api.batch import BatchStatus, InputFailure, RunningInput
from daemon.cli.terminal.text import clean, span
from daemon.model.base import NS_PER_S
from daemon.model.wording import many
lazy from daemon.folders.results import OutputFolder

_BAR_CHARS = 24
#: the pace is that of so many of the latest changes.
#: of further failures, only the cause is shown.
_QUOTED_MAX = 20
_LINES_MAX = 5


def progress_line(status: BatchStatus, seconds_left: float | None) -> str:
    filled = _BAR_CHARS * (status.succeeded + status.failed) // max(1, status.total)
    line = f"[{'#' * filled:.<{_BAR_CHARS}}] {status.succeeded}/{status.total} done, {status.failed} failed"
    if status.running:
        line += f", {status.running} running"
    return line if seconds_left is None or status.is_over else f"{line}, {span(round(seconds_left))} left"


def avoided_node(failure: InputFailure) -> list[str]:
    return [f'No input can start on node "{failure.node_name}", so others take them:', *_details(failure)]


def outcome(
    status: BatchStatus, folder: OutputFolder | None = None, path: str = "", *, quotes: bool = True
) -> list[str]:
    """`folder`: the results that have arrived at `path`. `quotes`: show the last lines of what has failed."""
    lines = []
    for position, failure in enumerate(status.failures):
        name = repr(failure.input) if failure.input else f'group "{failure.group}"'
        lines.append(f"Failed: {name} (allocation {failure.alloc_id[:8]} on {failure.node_name})")
        lines += _details(failure) if quotes and position < _QUOTED_MAX else [f"    {failure.cause}"]
    if status.failed > len(status.failures):
        lines.append(f"... and {status.failed - len(status.failures)} more")
    lines += _failed_starts(status)
    lines += map(_running_line, status.longest_running)
    if status.waits:
        lines += ["Nothing runs, because:", *(f"    {line}" for line in status.waits)]
    lines.append(summary(status))
    if folder is not None:
        lines.append(f"Results: {many(folder.files, 'file')} in {path}")
    return [*map(clean, lines), *_advice(status)]


def _running_line(running: RunningInput) -> str:
    where = f"allocation {running.alloc_id[:8]} on {running.node_name}"
    line = f"Running for {span(running.age_ns // NS_PER_S)}: {running.input or running.number!r} ({where})"
    return f"{line}: {running.event}" if running.event else line


def _details(failure: InputFailure) -> list[str]:
    return [f"    {failure.cause}", *(f"    | {line}" for line in failure.last_lines[-_LINES_MAX:])]


def _failed_starts(status: BatchStatus) -> list[str]:
    if status.succeeded == status.total:
        return []
    by_cause: dict[str, list[InputFailure]] = {}
    for failure in status.failed_starts:
        by_cause.setdefault(failure.cause, []).append(failure)
    lines = []
    for failures in by_cause.values():
        nodes = ", ".join(sorted(failure.node_name for failure in failures))
        lines += [f"The command could not start on {nodes}:", f"    {failures[0].cause}"]
        lines += [f"    | {line}" for line in failures[0].last_lines]
    return lines


def summary(status: BatchStatus) -> str:
    rest = status.total - status.succeeded - status.failed
    if not status.is_over:
        state = "is stopping" if status.is_stopped else "is running"
    elif status.succeeded == status.total:
        state = "is complete"
    else:
        state = "was stopped" if status.is_stopped else "has failed"
    counts = [f"{status.succeeded} of {status.total} succeeded"]
    if status.failed:
        counts.append(f"{status.failed} failed")
    if status.running:
        counts.append(f"{status.running} running")
    if rest > status.running:
        counts.append(f"{rest - status.running} {'not run' if status.is_over else 'waiting'}")
    return f'Job "{status.job_id}" {state}: {", ".join(counts)}'


def _advice(status: BatchStatus) -> list[str]:
    if not status.failed and (status.succeeded == status.total or not status.is_over):
        return []
    name = shlex.quote(status.job_id)
    lines = [
        f"`encamp batch retry {name}` runs only these again; with -upload, it uses your changes to the folder."
    ]
    if any(failure.is_out_of_memory for failure in status.failures):
        lines.append("With -memory MB, they get more memory.")
    if any(failure.is_timed_out for failure in status.failures):
        lines.append("With -timeout TIME, they get more time.")
    return lines
