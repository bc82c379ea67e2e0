"""Writes how a launch ended into the history of its parent, when the child has ended. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import Job
from daemon.model.launch import Launches
from daemon.model.summary import GroupSummary
from daemon.state.tables import Tables


def with_end(tables: Tables, child: Job, day_ns: int, index: int) -> Launches | None:
    """The row of the parent or its schedule, with this child's outcome; None when it does not list the child."""
    if child.run is None:
        row = tables.launches.get((child.namespace, child.parent_id))
    else:
        row = tables.schedules.get((child.namespace, child.parent_id, child.task_groups[0].name))
    if row is None:
        return None
    place = next((at for at, run in enumerate(row.runs) if run.job_id == child.id), None)
    if place is None:
        return None
    run = replace(row.runs[place], outcome=outcome_of(tables, child), ended_ns=day_ns)
    if run.outcome == "complete" and tables.feature_level >= Launches.newer["last_success_ns"]:
        row = replace(row, last_success_ns=day_ns)
    return replace(row, runs=(*row.runs[:place], run, *row.runs[place + 1 :]), modify_index=index)


def outcome_of(tables: Tables, child: Job) -> str:
    """Of a launch that has ended: complete, failed or stopped."""
    summary = tables.summaries.get(child.key)
    counts = summary.summary if summary is not None else {}
    trouble = any(group.failed or group.lost for group in counts.values())
    if child.type == JobType.SYSBATCH:
        done = not trouble
    else:
        done = all(
            counts[group.name].complete >= group.count if group.name in counts else group.count == 0
            for group in child.task_groups
        )
        # the number of ends may be right although one allocation has ended twice and another one never
        done = done and ((not trouble and not _replaced(counts, child)) or _each_ended_well(tables, child))
    if child.run is not None and done and not _has_done_its_work(tables, child):
        return "stopped"
    if child.stop and not done:
        return "stopped"
    return "complete" if done else "failed"


def _replaced(counts: dict[str, GroupSummary], child: Job) -> bool:
    return any(
        counts[group.name].complete > group.count for group in child.task_groups if group.name in counts
    )


def _each_ended_well(tables: Tables, child: Job) -> bool:
    """True when, by the allocations themselves, each number of each group has ended successfully."""
    well = {
        (alloc.task_group, alloc.index)
        for alloc in tables.allocs.by_job(child.key)
        if alloc.client_status == ClientStatus.COMPLETE and not alloc.next_allocation
    }
    return all((group.name, at) in well for group in child.task_groups for at in range(group.count))


def _has_done_its_work(tables: Tables, run: Job) -> bool:
    """A run that was stopped is not replaced, and its allocation counts as complete."""
    return not any(alloc.server_terminal for alloc in tables.allocs.by_job(run.key, brief=True))
