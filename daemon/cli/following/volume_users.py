"""Waits until the allocations that a move, restore or backup has stopped run again."""

import shlex
import time
from collections.abc import Sequence
from contextlib import suppress

from daemon.api.jobs import JOB_GET
from daemon.api.volumes import VOLUME_SUMMARIES
from daemon.cli.connection.session import Session
from daemon.cli.terminal.text import clean
from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, EncampError
from daemon.model.runs.completion import did_its_work
from daemon.model.scheduling.stops import StopReason

_WAIT_S = 30.0
_POLL_S = 0.2
#: how long a replacement must run without a crash, unless it is judged healthy before.
_PROOF_S = 10.0


def await_users(session: Session, before: Sequence[Allocation]) -> None:
    """Wait until the volume's users run again.

    `before`: the volume's users when the operation began. A slow start is only a warning. Raises: Conflict.
    """
    _await_successors(session, [alloc for alloc in before if alloc.all_run and not alloc.terminal])


def await_lost_jobs(session: Session, namespace: str, job_ids: Sequence[str]) -> None:
    """Like `await_users`, after a forced restore. A job that still lacks another volume cannot start yet."""
    allocs: list[Allocation] = []
    with suppress(EncampError):  # the token may lack the right to read jobs
        pages = session.pages(VOLUME_SUMMARIES, namespace=namespace, allow_stale=False)
        lacking = {
            job_id
            for page in pages
            for summary in page.summaries
            if summary.is_lost
            for job_id in summary.jobs
        }
        for job_id in sorted(set(job_ids) - lacking):
            if not session.call(JOB_GET, id=job_id, namespace=namespace).job.stop:
                allocs += session.allocations(job=job_id, namespace=namespace, allow_stale=False)
    lost = {alloc.name: alloc for alloc in allocs if alloc.client_status == ClientStatus.LOST}
    _await_successors(session, list(lost.values()))


def _await_successors(session: Session, waiting: list[Allocation]) -> None:
    starts = {alloc.id: _started_ns(alloc) for alloc in waiting}
    running_since_s: dict[str, float] = {}
    until_s = time.monotonic() + _WAIT_S
    with session.console.patience("the tasks to start again"):
        while True:
            try:
                waiting = [
                    alloc
                    for alloc in _successors(session, waiting)
                    if not _is_back(alloc, starts, running_since_s)
                ]
            except EncampError:
                return  # the token may lack the right to read jobs
            has_failed = any(alloc.client_status == ClientStatus.FAILED for alloc in waiting)
            if not waiting or has_failed or time.monotonic() > until_s:
                break
            time.sleep(_POLL_S)
    for alloc in waiting:
        advice = f"see `encamp job why {shlex.quote(alloc.job_id)}`"
        if why := _failure(alloc):
            raise Conflict(clean(f"the data is safe, but {alloc.name} cannot start again: {why}; {advice}"))
        if alloc.id not in running_since_s:
            session.console.warn(clean(f"{alloc.name} has not started again yet; {advice}"))


def _successors(session: Session, allocs: Sequence[Allocation]) -> list[Allocation]:
    """The current version of each allocation or, if it has ended, the newest allocation with its name."""
    successors = []
    for alloc in allocs:
        named = [
            other
            for other in session.allocations(job=alloc.job_id, namespace=alloc.namespace, allow_stale=False)
            if other.name == alloc.name
        ]
        same = [other for other in named if other.id == alloc.id and not other.terminal]
        if same:
            successors += same
        elif named:
            named.sort(key=lambda other: other.create_index)
            successors.append(named[-1])
    return successors


def _started_ns(alloc: Allocation) -> int:
    return max((task.started_at_ns for task in alloc.task_states.values()), default=0)


def _is_back(alloc: Allocation, earlier_starts: dict[str, int], running_since_s: dict[str, float]) -> bool:
    """Whether the allocation runs again, or need not. Notes in `running_since_s` since when a replacement runs."""
    if alloc.is_lost_without_replacement:
        return False
    is_unwanted = alloc.server_terminal and alloc.stop_reason is not StopReason.VOLUME
    if is_unwanted or did_its_work(alloc):
        return True
    if alloc.terminal or not alloc.all_run:
        running_since_s.pop(alloc.id, None)
        return False
    if alloc.id in earlier_starts:
        # a paused allocation may still be reported as running, so only a new start time proves its return
        return _started_ns(alloc) != earlier_starts[alloc.id]
    now_s = time.monotonic()
    return alloc.is_healthy or now_s - running_since_s.setdefault(alloc.id, now_s) >= _PROOF_S


def _failure(alloc: Allocation) -> str:
    crash = alloc.crash
    if crash is not None and not crash.restarted_at_ns:
        return crash.message
    return "it has failed" if alloc.client_status == ClientStatus.FAILED else ""
