"""Decides whether the tasks of a deployment fail in such a way that waiting for its deadline is useless. Pure.

Theory: a task that has used up its restarts has had every chance that its job allows. If there is a version to revert
to, that is enough. If there is none, nothing would run after the end of the deployment. So replacements continue until
several in a row have failed in the same way, because what the tasks wait for may still become available.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.job import TaskGroup
from daemon.model.tasks import EventType

#: how many allocations in a row must fail in the same way: with a version to revert to, and without one.
SAME_BEFORE_REVERT, SAME = 2, 3


def fail_fast_reason(
    alloc: Allocation, group: TaskGroup | None, others: Mapping[str, Allocation], *, reverts: bool
) -> str:
    """Why an allocation ends its deployment; "": it does not. `others`: of the same deployment, by id."""
    # the restarts of a healthy allocation may be older than the deployment, or the fault of its node
    was_healthy = alloc.deployment_status is not None and alloc.deployment_status.healthy
    if reverts and not was_healthy and (name := _used_up(alloc, group)):
        return (
            f"task {name!r} of allocation {alloc.id[:8]} has used up its restarts: {_last_cause(alloc, name)}"
        )
    ends = _ends(alloc)
    streak = 1
    previous = others.get(alloc.previous_allocation)
    while ends and previous is not None and _ends(previous) == ends:
        streak += 1
        previous = others.get(previous.previous_allocation)
    limit = SAME_BEFORE_REVERT if reverts else SAME
    if streak < limit:
        return ""
    name = min(ends)
    return f"{streak} allocations in a row failed in the same way: task {name!r}: {_last_cause(alloc, name)}"


def _used_up(alloc: Allocation, group: TaskGroup | None) -> str:
    """The name of a task that has used up its restarts, or "". In the mode `delay`, one that has to wait counts."""
    for name, state in sorted(alloc.task_states.items()):
        if state.restarts and (state.failed or state.policy_restarts > _failures_needed(name, group)):
            return name
    return ""


def _failures_needed(name: str, group: TaskGroup | None) -> float:
    """The restarts after which a task has to wait; infinite unless its restart mode is `delay`."""
    if group is None:
        return float("inf")
    task_policy = next((task.restart_policy for task in group.tasks if task.name == name), None)
    policy = task_policy or group.restart_policy
    if policy is None or policy.mode != "delay":
        return float("inf")
    return policy.attempts


def _ends(alloc: Allocation) -> dict[str, tuple[str, int, int]]:
    """How its failed tasks ended; all tasks, if it has failed because they exited too soon."""
    ends = {name: state.last_end for name, state in alloc.task_states.items() if state.failed}
    if not ends and alloc.client_status is ClientStatus.FAILED:
        ends = {name: state.last_end for name, state in alloc.task_states.items()}
    return {name: (end.type, end.exit_code, end.signal) for name, end in ends.items() if end is not None}


def _last_cause(alloc: Allocation, name: str) -> str:
    """Why a task ended last."""
    cause = alloc.task_states[name].cause
    return cause.lines[0] if cause is not None else "it never ran"


def cause_of(alloc: Allocation) -> str:
    """Why an allocation has failed or is unhealthy; "": its node has given no reason."""
    states = sorted(alloc.task_states.items())
    for name, state in states:
        if state.failed and state.cause is not None:
            return f"task {name!r}: {_last_cause(alloc, name)}"
    verdicts = (
        event for _, state in states for event in state.events if event.type == EventType.ALLOC_UNHEALTHY
    )
    return next((event.lines[0] for event in verdicts), "")


def why_unhealthy(allocs: Iterable[Allocation]) -> str:
    """The first cause among these allocations, in brackets, or "" if none is known."""
    oldest_first = sorted(allocs, key=lambda alloc: (alloc.create_index, alloc.name))
    return next((f" ({cause})" for cause in map(cause_of, oldest_first) if cause), "")
