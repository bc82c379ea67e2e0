"""Lets the allocations of a group restart a few at a time when their templates change.

Theory: an instance may restart when, without it, fewer than `max_parallel` instances are missing or unhealthy. So an
instance that does not come back healthy holds up the others, which keep running with what they have. Everything is read
from the state, except for permissions that were just given: their restarts are not reported yet.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus, DesiredStatus, TaskStateName
from daemon.model.job import TaskGroup
from daemon.model.policies import UpdateStrategy
from daemon.model.service import Health, ServiceInstance
from daemon.server.context import ServerContext
from daemon.server.job_kinds import is_system

#: how long a permission counts while nothing is heard of its restart.
GRANT_NS = 60 * NS_PER_S


class RollingRestarts:
    """One per leader."""

    def __init__(self, context: ServerContext) -> None:
        self._context = context
        #: allocation -> when it was allowed to restart.
        self._granted: dict[str, int] = {}

    def take(self, alloc_id: str) -> bool:
        """Whether this allocation may restart now; if so, it counts as missing from now on."""
        state, now_ns = self._context.state, self._context.clock.now_ns()
        self._granted = {id_: at for id_, at in self._granted.items() if now_ns - at < GRANT_NS}
        alloc = state.alloc(alloc_id)
        job = state.job(alloc.namespace, alloc.job_id) if alloc is not None else None
        group = job.group(alloc.task_group) if job is not None and alloc is not None else None
        if alloc is None or job is None or group is None:
            return True
        mine = [
            each
            for each in state.allocs_by_job(*job.key)
            if each.task_group == group.name
            and each.desired_status == DesiredStatus.RUN
            and not each.client_terminal
        ]
        wanted = len(mine) if is_system(job) else group.count
        well = {each.id for each in mine if is_healthy(each, group, state.services.of_alloc(each.id), now_ns)}
        may = may_restart(alloc_id, well, self._waited_for(mine), wanted, group.update or UpdateStrategy())
        if may:
            self._granted[alloc_id] = now_ns
        return may

    def _waited_for(self, allocs: Iterable[Allocation]) -> set[str]:
        """Allocations that were allowed to restart and have not done so yet."""
        return {
            each.id
            for each in allocs
            if each.id in self._granted
            and all(state.started_at_ns < self._granted[each.id] for state in each.task_states.values())
        }


def may_restart(
    alloc_id: str, well: Collection[str], restarting: Collection[str], wanted: int, update: UpdateStrategy
) -> bool:
    """Whether one more instance may be missing. One that is unhealthy itself may always restart. Pure."""
    if alloc_id not in well or not update.max_parallel:
        return True
    others = [each for each in well if each != alloc_id and each not in restarting]
    return wanted - 1 - len(others) < update.max_parallel


def is_healthy(alloc: Allocation, group: TaskGroup, services: Sequence[ServiceInstance], now_ns: int) -> bool:
    """Whether an instance has been running long enough, and its checks pass. Pure."""
    least_ns = (group.update or UpdateStrategy()).min_healthy_time_ns
    mains = [task.name for task in group.tasks if task.lifecycle is None]
    states = [alloc.task_states.get(name) for name in mains]
    return (
        alloc.client_status == ClientStatus.RUNNING
        and all(
            state is not None
            and state.state == TaskStateName.RUNNING
            and now_ns - state.started_at_ns >= least_ns
            for state in states
        )
        and not any(each.status in (Health.FAILING, Health.PENDING) for each in services)
    )
