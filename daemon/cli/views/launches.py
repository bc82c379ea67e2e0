"""Launches of a periodic or parameterized job: the next time, the number of children, each outcome. Pure."""

import shlex
from collections.abc import Sequence

from msgspec.structs import asdict

from daemon.api.jobs import JobResponse
from daemon.cli.terminal.text import Cell, Report, iso, pairs, span, status, table
from daemon.model.base import NS_PER_S
from daemon.model.runs.launch import Run
from daemon.model.summary import LaunchCounts
lazy from daemon.api.launches import LaunchStub

_COVERAGE = "Launches that were garbage collected are not counted."


def next_launch(at_ns: int, now_ns: int) -> str:
    """`2026-03-01T02:00:00Z (in 3h)`."""
    if not at_ns:
        return "none"
    left_s = (at_ns - now_ns) / NS_PER_S
    return f"{iso(at_ns)} ({f'in {span(left_s)}' if left_s > 0 else 'due now'})"


def launches(answer: JobResponse, outcomes: LaunchCounts | None, now_ns: int) -> Report:
    """The time of the next launch, and the numbers of child jobs."""
    items: list[tuple[str, Cell]] = []
    if answer.job.periodic is not None and answer.job.parameterized_job is None:
        items.append(("Next Periodic Launch", next_launch(answer.next_launch_ns, now_ns)))
    if answer.children is not None:
        counts = answer.children
        text = f"{counts.pending} pending, {counts.running} running, {counts.dead} dead"
        items.append(("Children Job Summary", text))
    if outcomes is None:
        return pairs(items)
    lines = [*pairs([*items, ("Launch Outcomes", _counted(outcomes))]), _COVERAGE]
    if outcomes.failed:
        name = shlex.quote(answer.job.id)
        lines.append(f"`encamp job status -launches -failed {name}` lists the failed launches.")
        lines.append(f"`encamp job retry {name}` runs again what has failed in them.")
    return lines


def _counted(counts: LaunchCounts) -> str:
    return ", ".join(f"{count} {outcome}" for outcome, count in asdict(counts).items())


def launch_list(listed: Sequence[LaunchStub], counts: LaunchCounts | None) -> Report:
    """The table of launches, and the counts of all that the job has."""
    header = ["ID", "Launched", "Outcome"]
    rows: list[list[Cell]] = [
        [launch.id, iso(launch.submit_time_ns), status(launch.outcome)] for launch in listed
    ]
    optional_columns = {
        "Meta": [_meta_words(launch.meta) for launch in listed],
        "Cause": [launch.cause for launch in listed],
    }
    for title, cells in optional_columns.items():
        if any(cells):
            header.append(title)
            rows = [[*row, cell] for row, cell in zip(rows, cells, strict=True)]
    lines: Report = table(header, rows) if rows else ["No such launches"]
    if counts is not None:
        lines += ["", f"All launches: {_counted(counts)}.", _COVERAGE]
    return lines


def _meta_words(meta: dict[str, str]) -> str:
    return shlex.join(f"{key}={value}" for key, value in sorted(meta.items()))


def runs(answer: JobResponse, *, all_: bool = False) -> Report:
    """The last launches, newest first."""
    return run_table(answer.launches.runs if answer.launches is not None else (), all_=all_)


def run_table(launched: Sequence[Run], *, all_: bool) -> Report:
    shown = launched if all_ else launched[:10]
    rows: list[list[Cell]] = [
        [
            run.job_id or "<none>",
            iso(run.launch_ns),
            status(_outcome(run)),
            iso(run.ended_ns) if run.ended_ns else "",
            run.reason or ("forced" if run.forced else ""),
        ]
        for run in shown
    ]
    lines = table(("Job", "Launched", "Outcome", "Ended", "Note"), rows) if rows else []
    if len(launched) > len(shown):
        lines.append(f"... and {len(launched) - len(shown)} older; -verbose shows all that are kept")
    return lines


def _outcome(run: Run) -> str:
    return run.outcome or "running"
