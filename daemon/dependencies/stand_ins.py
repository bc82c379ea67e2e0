"""Keeps a queue moving while its slow worker finishes before a move or a patch. Pure.

Theory: a colocated worker cannot start on another node before its data has left, and the data must wait for the
worker's job. So the worker is first replaced where it is. Its stand-in gets none, or the wait might never end.
"""

from collections.abc import Iterable, Iterator

from daemon.model.alloc import Allocation, DesiredTransition
from daemon.model.enums import ClientStatus, JobType
from daemon.model.job import Job
from daemon.model.releases.start_order import starts_while_stopping
from daemon.model.releases.stop_order import is_slow_worker
from daemon.state.kept_by_data import needs_its_node
from daemon.state.state import State


def first_shift(state: State, earlier: Iterable[Allocation]) -> Iterator[tuple[Job, Allocation]]:
    """Of the allocations that are older than the move or the drain, the running workers that get a stand-in."""
    if state.feature_level < DesiredTransition.newer["stops_now"]:
        return
    for alloc in earlier:
        job = state.job(alloc.namespace, alloc.job_id)
        if job is None or job.type is not JobType.SERVICE or not job.colocate:
            continue
        if alloc.client_status is not ClientStatus.RUNNING:
            continue
        group = job.group(alloc.task_group)
        is_relieved = group is not None and is_slow_worker(job, group) and starts_while_stopping(group, group)
        if is_relieved and needs_its_node(state, job, alloc):
            yield job, alloc
