"""The metrics of single jobs. Launches count for their parent, so that they create no series. Pure."""

from collections.abc import Iterator, Mapping

from daemon.agent.metrics.names import figure
from daemon.api.agent import Figure
from daemon.health.job_health import Assessment, failures_of
from daemon.model.base import NS_PER_S
from daemon.model.job import Job
from daemon.model.runs.launch import Launches
from daemon.state.job_index import JobKey
from daemon.state.state import State


def by_importance(state: State, health: Mapping[JobKey, Assessment]) -> list[JobKey]:
    """The order in which jobs get metrics, so that the limit hides no alert: troubled ones, then periodic ones."""
    return sorted(health, key=lambda key: (health[key].severity.is_fine, state.launches(*key) is None, key))


def of_job(state: State, job: Job, found: Assessment, now_ns: int) -> Iterator[Figure]:
    yield figure("encamp_job_health", 1, *job.key, found.health.value)
    if found.wanted:
        yield figure("encamp_job_instances", found.wanted, *job.key, "wanted")
        yield figure("encamp_job_instances", found.available, *job.key, "available")
        yield figure("encamp_job_instances", found.expected, *job.key, "expected")
    if failures := failures_of(state, job.key, now_ns, quotes=True):
        yield figure("encamp_job_last_failure_timestamp_seconds", failures[0].last_ns / NS_PER_S, *job.key)
    if (row := state.launches(*job.key)) is None:
        for name, group in state.summary(*job.key).summary.items():
            for status in group.__struct_fields__ if job.group(name) is not None else ():
                yield figure("encamp_job_allocations", getattr(group, status), *job.key, name, status)
        return
    if success_ns := max(
        (row.last_success_ns, *(each.ended_ns for each in row.runs if each.outcome == "complete"))
    ):
        yield figure("encamp_job_last_success_timestamp_seconds", success_ns / NS_PER_S, *job.key)
    if job.periodic is not None and not job.stop:
        due_ns = _oldest_missed_ns(state, row)
        late_ns = max(0, state.calendar.day_ns(now_ns) - due_ns) if due_ns else 0
        yield figure("encamp_job_launch_overdue_seconds", late_ns / NS_PER_S, *job.key)


def _oldest_missed_ns(state: State, row: Launches) -> int:
    """When the first launch after the last one that has started was due; 0: none is planned."""
    due_ns = row.next_ns
    for run in row.runs if due_ns else ():
        child = None if run.outcome else state.job(row.namespace, run.job_id)
        is_waiting = child is not None and not any(
            each.running or each.complete or each.failed
            for each in state.summary(*child.key).summary.values()
        )
        if run.outcome != "skipped" and not is_waiting:
            break
        due_ns = run.launch_ns
    return due_ns
