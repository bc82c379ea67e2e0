"""Decides whether planned work explains an instance that is stopping or starting. Pure.

Theory: planned work never excuses what was broken before it, or restarting a failing service again and again would
hide its outage.
"""

from __future__ import annotations

from math import inf

from daemon.health.availability import slowest_rules
from daemon.health.deadlines import Deadlines
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, TaskStateName
from daemon.model.job import TaskGroup
from daemon.model.tasks import MISSING_INPUT, EventType, TaskState
from daemon.model.volume import PAUSE_REASON
from daemon.state.state import State

#: how long the tasks of a replacement may be kept from starting, where nothing suggests that this will end.
_STALL_NS = 20 * NS_PER_S
#: how many predecessors are searched for one that has served or failed.
_CHAIN_MAX = 50


def has_broken_down(alloc: Allocation) -> bool:
    """Whether an allocation that has ended, or was replaced, had failed by then."""
    if alloc.client_status in (ClientStatus.FAILED, ClientStatus.LOST, ClientStatus.UNKNOWN):
        return True
    is_still_down = any(
        task.last_check_event == EventType.CHECK_PENDING for task in alloc.task_states.values()
    )
    return is_still_down or bool(alloc.preempted_by_allocation) or _was_failing(alloc)


def was_paused(alloc: Allocation) -> bool:
    """Whether the last restart of its tasks was for a volume operation, which may take until `healthy_deadline`."""
    return any(task.restart_reason == PAUSE_REASON for task in alloc.task_states.values())


def _was_failing(alloc: Allocation) -> bool:
    """By the last changes of its checks. If they have had none, it may have missed its `healthy_deadline`."""
    events = {task.last_check_event for task in alloc.task_states.values()} - {""}
    return EventType.CHECK_FAILING in events if events else alloc.is_unhealthy


class Transitions:
    """Judges whole allocations of one group."""

    def __init__(self, state: State, group: TaskGroup, deadlines: Deadlines) -> None:
        self._state = state
        self._group = group
        self._deadlines = deadlines

    def is_slow_to_stop(self, alloc: Allocation) -> bool:
        return self._deadlines.has_passed(alloc.modify_time_ns + self._group.stop_limit_ns)

    def is_planned_stop(self, alloc: Allocation) -> bool:
        """For a live allocation whose restart has begun or was granted."""
        stopping = [task for task in self._main_tasks(alloc) if task.is_stopping]
        if _was_failing(alloc) or not all(task.was_asked_to_restart for task in stopping):
            return False
        return not (stopping and self.is_slow_to_stop(alloc))

    def is_planned_start(self, alloc: Allocation, *, is_group_down: bool) -> bool:
        """For an allocation whose `healthy_deadline` has not passed."""
        restarted = [task for task in self._main_tasks(alloc) if task.restarts]
        if not restarted:
            return not alloc.previous_allocation or self._is_planned_replacement(alloc, is_group_down)
        if (
            _was_failing(alloc)
            or self._lacks_input(alloc)
            or not all(task.was_asked_to_restart for task in restarted)
        ):
            return False
        usual_ns = self._usual_start_ns(alloc)
        if not is_group_down or usual_ns is None:
            return True
        if was_paused(alloc):
            return not self._is_slow_since_launch(alloc, usual_ns)
        if any(_last_run_ns(task) < usual_ns + 2 * _STALL_NS for task in restarted):
            return False  # it may be restarted faster than it can come up
        return not self._is_slower_than(usual_ns, max(task.last_restart_ns for task in restarted))

    def _is_planned_replacement(self, alloc: Allocation, is_group_down: bool) -> bool:
        """Replacements that are replaced in turn before they serve share the deadline of the first."""
        chain = self._predecessors(alloc)
        if not chain:
            return False  # `system gc` has deleted what would show that it was planned
        if self._lacks_input(alloc) or any(map(has_broken_down, chain)) or len(chain) >= _CHAIN_MAX:
            return False
        limit_ns = slowest_rules(self._group).healthy_deadline_ns
        unproven = [each for each in chain if not self._may_have_served(each)]
        if unproven and self._deadlines.has_passed(unproven[-1].create_time_ns + limit_ns):
            return False
        if not is_group_down:
            return True
        usual_ns = self._usual_start_ns(chain[-1])
        if not chain[-1].desired_transition.is_order:
            if usual_ns is None or alloc.job_version != chain[-1].job_version:
                return True
            return not self._is_slow_since_launch(alloc, usual_ns)
        # `alloc stop` is an order, and no deployment or drain watches over its replacement
        if usual_ns is None and any(task.started_at_ns for task in self._main_tasks(alloc)):
            return True
        first = unproven[-1] if unproven else alloc
        return not self._is_slower_than(usual_ns or 0, max(first.create_time_ns, chain[-1].modify_time_ns))

    def _predecessors(self, alloc: Allocation) -> list[Allocation]:
        """The newest first, back to one that may have served."""
        chain: list[Allocation] = []
        while alloc.previous_allocation and len(chain) < _CHAIN_MAX:
            previous = self._state.alloc(alloc.previous_allocation)
            if previous is None:
                break
            chain.append(previous)
            if self._may_have_served(previous):
                break
            alloc = previous
        return chain

    def _may_have_served(self, ended: Allocation) -> bool:
        if ended.task_states and not ended.began:
            return False
        rules, verdict = slowest_rules(self._group), ended.deployment_status
        if (verdict is not None and verdict.healthy is not None) or rules.health_check == "manual":
            return True
        # an update in place erases the verdict of one that has long served
        return ended.modify_time_ns - ended.create_time_ns > rules.healthy_deadline_ns

    def _usual_start_ns(self, alloc: Allocation) -> int | None:
        """The quickest of its own and its recent predecessors in this version: one hang must not excuse the next."""
        usual_ns = self._start_time_ns(alloc)
        for _ in range(_CHAIN_MAX):
            previous = self._state.alloc(alloc.previous_allocation)
            if usual_ns is None or previous is None or previous.job_version != alloc.job_version:
                break
            if (earlier_ns := self._start_time_ns(previous)) is not None:
                usual_ns = min(usual_ns, earlier_ns)
            alloc = previous
        return usual_ns

    def _start_time_ns(self, alloc: Allocation) -> int | None:
        """How long it took to become available at first. An update in place overwrites that knowledge."""
        verdict, rules = alloc.deployment_status, slowest_rules(self._group)
        if verdict is None or not verdict.healthy or rules.health_check != "checks":
            return None
        taken_ns = verdict.timestamp_ns - alloc.create_time_ns
        return max(0, taken_ns - rules.min_healthy_time_ns) if taken_ns < rules.healthy_deadline_ns else None

    def _is_slower_than(self, usual_ns: int, since_ns: int) -> bool:
        return self._deadlines.has_passed(since_ns + usual_ns + _STALL_NS)

    def _is_slow_since_launch(self, alloc: Allocation, usual_ns: int) -> bool:
        """Counts from when its main tasks run: no earlier start tells how long a copy or an image pull takes."""
        tasks = self._main_tasks(alloc)
        if not tasks or any(task.state is TaskStateName.PENDING for task in tasks):
            return False
        return self._is_slower_than(usual_ns, max(task.started_at_ns for task in tasks))

    def _lacks_input(self, alloc: Allocation) -> bool:
        """Whether a template keeps waiting for something, such as a variable that was purged."""
        waiting = (task for task in alloc.task_states.values() if task.state is TaskStateName.PENDING)
        return any(
            event.message.startswith(MISSING_INPUT) and self._deadlines.has_passed(event.time_ns + _STALL_NS)
            for task in waiting
            for event in task.events[-1:]
        )

    def _main_tasks(self, alloc: Allocation) -> list[TaskState]:
        names = (task.name for task in self._group.tasks if task.lifecycle is None)
        return [alloc.task_states[name] for name in names if name in alloc.task_states]


def _last_run_ns(task: TaskState) -> float:
    """The time between its last two restarts."""
    times = [event.time_ns for event in task.events if event.type == EventType.RESTARTING]
    return times[-1] - times[-2] if len(times) > 1 else inf
