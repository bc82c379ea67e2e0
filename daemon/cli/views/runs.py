"""The runs of a job's groups: by their schedules, and by `encamp once`. Pure."""

import shlex
from collections.abc import Sequence

from daemon.api.jobs import JobResponse
from daemon.cli.terminal.text import Cell, Report, iso, pairs, section, status, table
from daemon.cli.views.launches import next_launch, run_table
from daemon.model.alloc import Allocation
from daemon.model.job import Job
lazy from daemon.model.runs.run_result import result_of

_COMMAND_CHARS = 60


def of_job(answer: JobResponse, now_ns: int, *, all_: bool = False) -> Report:
    """A section for each schedule, and one for the one-off runs."""
    report: Report = []
    for row in answer.schedules:
        facts: list[tuple[str, Cell]] = [
            ("Cron", str(answer.job.schedules[row.group])),
            ("Next Run", next_launch(row.next_ns, now_ns)),
        ]
        report += section(f"Schedule of {row.group}", [*pairs(facts), *run_table(row.runs, all_=all_)])
    rows: list[list[Cell]] = [
        [
            run.job_id,
            run.group,
            iso(run.submit_time_ns),
            status(run.outcome or run.status),
            _command(run.command)[:_COMMAND_CHARS],
        ]
        for run in answer.runs
        if not run.is_scheduled
    ]
    if rows:
        report += section("One-off Runs", table(("Job", "Group", "Started", "Status", "Command"), rows))
    return report


def of_run(job: Job, allocs: Sequence[Allocation]) -> Report:
    """What a run executes, and how it has ended; nothing for any other job."""
    if job.run is None:
        return []
    facts: list[tuple[str, Cell]] = [
        ("Run Of", f"{job.parent_id}/{job.task_groups[0].name}, version {job.run.parent_version}"),
        ("Command", _command(job.run.command)),
    ]
    facts += [("Result", str(result_of(alloc, job.run.task))) for alloc in allocs if alloc.client_terminal]
    return section("Run", pairs(facts))


def _command(words: Sequence[str]) -> str:
    return shlex.join(words) or "<the task's own>"
