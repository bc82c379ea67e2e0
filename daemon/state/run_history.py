"""Decides the outcome of a launch, and keeps it in the history of its parent. Pure.

Theory: the history is written when a child ends. A launch that runs again ends once more, and replaces its entry. In
between, the stored entry is out of date, so readers get the history from `with_restarts`.
"""

from collections import Counter
from collections.abc import Iterable

from msgspec.structs import replace

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus, JobStatus, JobType
from daemon.model.job import Job
from daemon.model.runs.completion import did_its_work
from daemon.model.runs.launch import Launches, Run
from daemon.model.summary import GroupSummary
from daemon.state import since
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
    if run.outcome == "complete" and tables.feature_level >= since.LAST_SUCCESS:
        row = replace(row, last_success_ns=day_ns)
    return replace(row, runs=(*row.runs[:place], run, *row.runs[place + 1 :]), modify_index=index)


def with_restarts(tables: Tables, row: Launches) -> Launches:
    """The history, in which a launch that runs again has not ended."""

    def current(run: Run) -> Run:
        child = tables.jobs.get((row.namespace, run.job_id)) if run.ended_ns else None
        if child is None or child.status is JobStatus.DEAD:
            return run
        return replace(run, outcome="", ended_ns=0)

    return replace(row, runs=tuple(map(current, row.runs)))


def launch_outcome(tables: Tables, child: Job) -> str:
    """Queued until its first allocation is placed, then running, and at its end as `outcome_of` says."""
    if child.status is JobStatus.DEAD:
        return outcome_of(tables, child)
    has_begun = any(group.complete or group.failed or group.lost for group in _counts(tables, child).values())
    return "running" if has_begun or child.status is JobStatus.RUNNING else "queued"


def undone_allocations(child: Job, allocs: Iterable[Allocation]) -> list[Allocation]:
    """For each piece of work that was tried and has not succeeded, the last allocation."""
    attempts = _latest_attempts(child, allocs)
    return [tried[-1] for tried in attempts if not any(map(_has_succeeded, tried))]


def _counts(tables: Tables, child: Job) -> dict[str, GroupSummary]:
    summary = tables.summaries.get(child.key)
    return summary.summary if summary is not None else {}


def _latest_attempts(child: Job, allocs: Iterable[Allocation]) -> list[list[Allocation]]:
    """For each piece of the job's work, the allocations of the last version that has tried it, the oldest first."""
    wanted = {group.name: group.count for group in child.task_groups}
    is_per_node = child.type == JobType.SYSBATCH
    attempts: dict[tuple[str, str], list[Allocation]] = {}
    for alloc in sorted(allocs, key=lambda alloc: (alloc.job_version, alloc.create_index)):
        if alloc.index >= wanted.get(alloc.task_group, 0):
            continue
        tried = attempts.setdefault((alloc.name, alloc.node_id if is_per_node else ""), [])
        if tried and tried[-1].job_version < alloc.job_version:
            tried.clear()
        tried.append(alloc)
    return list(attempts.values())


def _has_succeeded(alloc: Allocation) -> bool:
    """An allocation whose tasks were killed is `complete` too."""
    if alloc.client_status != ClientStatus.COMPLETE:
        return False
    is_replaced = alloc.server_terminal or alloc.next_allocation
    may_be_cut_off = is_replaced or alloc.desired_transition.migrate_disable_placement
    return not may_be_cut_off or did_its_work(alloc)


def _is_done(tables: Tables, child: Job) -> bool:
    allocs = list(tables.allocs.by_job(child.key))
    attempts = _latest_attempts(child, allocs)
    if not all(any(map(_has_succeeded, tried)) for tried in attempts):
        return False
    if child.type == JobType.SYSBATCH:
        return bool(attempts) or not child.stop
    done = Counter(tried[0].task_group for tried in attempts)
    return all(done[group.name] >= group.count for group in child.task_groups)


def outcome_of(tables: Tables, child: Job) -> str:
    """Of a launch that has ended: complete, failed or stopped."""
    if child.run is not None or tables.feature_level < since.LATEST_RUNS:
        # a run has only one version; and all servers must write the same history
        return _outcome_of_all_versions(tables, child)
    if _is_done(tables, child):
        return "complete"
    return "stopped" if child.stop else "failed"


def _outcome_of_all_versions(tables: Tables, child: Job) -> str:
    counts = _counts(tables, child)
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
