"""Launches of a periodic or parameterized job: the next time, the number of children, each outcome. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import tzinfo

from daemon.api.jobs import JobResponse
from daemon.cli.text import Cell, Report, iso, pairs, span, status, table
from daemon.model.base import NS_PER_S
from daemon.model.launch import Run


def next_launch(at_ns: int, now_ns: int, zone: tzinfo | None = None) -> str:
    """`2026-03-01T02:00:00Z (in 3h)`."""
    if not at_ns:
        return "none"
    left_s = (at_ns - now_ns) / NS_PER_S
    return f"{iso(at_ns, zone)} ({f'in {span(left_s)}' if left_s > 0 else 'due now'})"


def launches(answer: JobResponse, now_ns: int, *, zone: tzinfo | None = None) -> Report:
    """The time of the next launch, and the numbers of child jobs."""
    items: list[tuple[str, Cell]] = []
    if answer.job.periodic is not None and answer.job.parameterized_job is None:
        items.append(("Next Periodic Launch", next_launch(answer.next_launch_ns, now_ns, zone)))
    if answer.children is not None:
        counts = answer.children
        text = f"{counts.pending} pending, {counts.running} running, {counts.dead} dead"
        items.append(("Children Job Summary", text))
    return pairs(items)


def runs(answer: JobResponse, *, all_: bool = False, zone: tzinfo | None = None) -> Report:
    """The last launches, newest first."""
    return run_table(answer.launches.runs if answer.launches is not None else (), all_=all_, zone=zone)


def run_table(launched: Sequence[Run], *, all_: bool, zone: tzinfo | None) -> Report:
    shown = launched if all_ else launched[:10]
    rows: list[list[Cell]] = [
        [
            run.job_id or "<none>",
            iso(run.launch_ns, zone),
            status(_outcome(run)),
            iso(run.ended_ns, zone) if run.ended_ns else "",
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
