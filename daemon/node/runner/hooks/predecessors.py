"""Waits for the allocations that must end before another one starts.

Theory: a predecessor on this node cannot end while its driver is unhealthy, and nothing would limit that wait. So an
allocation that is free to run elsewhere fails, and is rescheduled. Any other says why it waits.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress

from daemon.model.job import Job, TaskGroup
from daemon.node.runner.deps import RunnerDeps
from daemon.node.runner.taskconfig import Placed
from plugins.driver import DriverError

#: a container engine that restarts in this time moves nothing.
_DRIVER_GRACE_S = 30.0
_POLL_S = 5.0


async def await_predecessors(placed: Placed, deps: RunnerDeps, report: Callable[[str], None]) -> None:
    """Raises DriverError if the allocation gives up."""
    outage_s = 0.0
    for done in deps.predecessors(placed):
        while not await _is_set_within(done, _POLL_S):
            problems = (deps.drivers.problem(task.driver) for task in placed.group.tasks)
            problem = next(filter(None, problems), "")
            if not problem:
                outage_s = 0.0
                continue
            if not outage_s:
                report(f"Waiting for the previous allocation to end; {problem}")
            if outage_s >= _DRIVER_GRACE_S and _may_run_elsewhere(placed.job, placed.group):
                raise DriverError(f"The allocation cannot start, because {problem}")
            outage_s += _POLL_S


async def _is_set_within(event: asyncio.Event, limit_s: float) -> bool:
    with suppress(TimeoutError):
        async with asyncio.timeout(limit_s):
            await event.wait()
    return event.is_set()


def _may_run_elsewhere(job: Job, group: TaskGroup) -> bool:
    """Whether a failure leads to a replacement that needs nothing from this node."""
    needs_node = job.colocate or group.has_storage or group.ephemeral_disk.is_inherited
    is_rescheduled = group.reschedule_policy is not None and group.reschedule_policy.unlimited
    return is_rescheduled and not needs_node
