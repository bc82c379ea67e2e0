"""Decides when an allocation is healthy, from the states of its tasks. Pure.

Theory: an allocation is healthy when every main task and sidecar runs and every other task has ended successfully
(poststart tasks may still run), all for min_healthy_time without interruption. That verdict is final. An allocation
that has missed its deadline is unhealthy, but can still become healthy.
"""

from collections.abc import Iterable

from daemon.model.tasks import WAITS
from daemon.node.runner.records import AllocPhase, AllocRecord, Phase
from daemon.node.runner.specs import SIDECARS, HealthSpec, Role
from daemon.node.runner.task_core import TaskCore


def well_since_ns(tasks: Iterable[TaskCore]) -> int | None:
    """Since when all tasks are in the required state; None when they are not."""
    since_ns = 0
    for task in tasks:
        role = task.spec.role
        record = task.record
        if role == Role.POSTSTOP:
            continue
        if record.phase == Phase.RUNNING:
            if role == Role.PRESTART:
                return None
            since_ns = max(since_ns, record.state.started_at_ns)
            continue
        must_keep_running = role == Role.MAIN or role in SIDECARS
        if must_keep_running or not record.state.successful:
            return None
        since_ns = max(since_ns, record.state.finished_at_ns)
    return since_ns


def healthy_since_ns(tasks: Iterable[TaskCore], rules: HealthSpec, checks_good_ns: int) -> int | None:
    """Since when its tasks and, if they count, its checks are good; None when they are not. `checks_good_ns` 0: the
    checks are not."""
    if rules.must_complete:
        return None
    since_ns = well_since_ns(tasks)
    if since_ns is None or not rules.needs_checks:
        return since_ns
    return max(since_ns, checks_good_ns) if checks_good_ns else None


def has_completed(alloc: AllocRecord, tasks: Iterable[TaskCore]) -> bool:
    """Whether the allocation is done, and all main tasks have ended successfully by themselves."""
    mains = [task.record for task in tasks if task.spec.role == Role.MAIN]
    return alloc.phase == AllocPhase.DONE and all(each.state.successful and not each.killed for each in mains)


def why_not(tasks: Iterable[TaskCore], checks: str = "") -> str:
    """The tasks that are not in the required state, as a message; else what is wrong with the checks."""
    bad = [
        _state_of(task)
        for task in tasks
        if task.spec.role != Role.POSTSTOP and task.record.phase not in (Phase.RUNNING, Phase.DEAD)
    ]
    return ", ".join(bad) or checks or "its tasks have not run continuously for min_healthy_time"


def _state_of(task: TaskCore) -> str:
    """The phase of a task that does not run, with what it waits for or why it last ended."""
    state = task.record.state
    reason = state.events[-1] if state.events and state.events[-1].type in WAITS else state.cause
    phase = f"{task.spec.name!r} is {task.record.phase}"
    return f"{phase}: {reason.lines[0]}" if reason is not None else phase
