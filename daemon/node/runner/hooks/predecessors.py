"""Waits for the allocations that must end before another one starts.

Theory: a predecessor on this node that may still run cannot end while its driver is unhealthy, and nothing would limit
that wait. So an allocation that is free to run elsewhere fails, and is rescheduled. Any other says why it waits.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from daemon.node.runner.deps import Awaited, RunnerDeps
from daemon.node.runner.elsewhere import DRIVER_GRACE_S, may_run_elsewhere
from daemon.node.runner.taskconfig import Placed
from plugins.driver import DriverError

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
            if outage_s >= DRIVER_GRACE_S and await may_run_elsewhere(placed, deps):
                raise DriverError(f"The allocation cannot start, because {problem}")
            outage_s += _POLL_S


async def _is_set_within(event: Awaited, limit_s: float) -> bool:
    with suppress(TimeoutError):
        async with asyncio.timeout(limit_s):
            await event.wait()
    return event.is_set()
