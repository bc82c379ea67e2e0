"""Lets an allocation start while its predecessor on this node is still finishing its work.

Theory: the servers give the room of an allocation away as soon as they stop it, but it keeps its memory until it has
ended. So only the node can tell whether both fit. If they do not, the successor waits for that end, as any other does.
"""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress

from daemon.model.alloc import Allocation
from daemon.model.releases.start_order import starts_while_stopping
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.exclusive import exclusive
from daemon.node.runner.records import AllocPhase
from daemon.node.runner.taskconfig import Placed

#: most programs have ended by then, and never run beside their successor.
_PROMPT_END_S = 2.0
_POLL_S = 0.5


def may_run_beside(new: Placed, old: Placed) -> bool:
    """Whether `new` succeeds `old`, and needs nothing that this has. Pure."""
    is_same_group = new.job.key == old.job.key and new.group.name == old.group.name
    if not (is_same_group and starts_while_stopping(new.group, old.group)):
        return False
    return exclusive(new.alloc).isdisjoint(exclusive(old.alloc))


def is_succeeded(runner: AllocRunner, others: Iterable[AllocRunner]) -> bool:
    """Whether an allocation that stays has taken its place, and does not wait for its end."""
    old = runner.placed
    staying = (other.placed for other in others if not other.is_leaving)
    return any(new.alloc.name == old.alloc.name and may_run_beside(new, old) for new in staying)


def has_room(new: Allocation, runners: Iterable[AllocRunner], memory_mb: int) -> bool:
    """Of the allocations that wait, the older ones get the room first."""
    needed_mb = 0
    for runner in runners:
        alloc = runner.placed.alloc
        is_later = (alloc.create_index, alloc.id) > (new.create_index, new.id)
        if not (runner.done.is_set() or (is_later and runner.core.record.phase == AllocPhase.WAITING)):
            needed_mb += sum(task.memory_mb for task in alloc.allocated_resources.tasks.values())
    return needed_mb <= memory_mb


class Finishing:
    """Like an event that is set when a predecessor has ended, or is stopping and leaves room for its successor."""

    def __init__(self, runner: AllocRunner, successor_fits: Callable[[], bool]) -> None:
        self._runner = runner
        self._successor_fits = successor_fits
        self._patient_until_s = asyncio.get_running_loop().time() + _PROMPT_END_S

    def is_set(self) -> bool:
        if self._runner.done.is_set():
            return True
        is_slow = asyncio.get_running_loop().time() >= self._patient_until_s
        return is_slow and self._runner.core.ending and self._successor_fits()

    async def wait(self) -> None:
        while not self.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(_POLL_S):
                    await self._runner.done.wait()
