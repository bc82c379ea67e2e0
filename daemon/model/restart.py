"""What `job restart` means in every version: its allocations, the size of a batch, and when tasks run again. Pure."""

import math
import shlex
from collections.abc import Iterable

from daemon.model.alloc import Allocation
from daemon.model.enums import ClientStatus
from daemon.model.errors import InvalidInput
from daemon.model.scheduling.disruption import Grant

ALL_AT_ONCE = "100%"
_DIGITS_MAX = 18


def to_restart(
    job_id: str, allocs: Iterable[Allocation], group: str, failed: Iterable[Allocation] = ()
) -> list[Allocation]:
    """Those of a group, or of all, in their order. `failed`: the ones that get their replacement.

    Raises: InvalidInput, if there are none.
    """
    candidates = [*filter(_restarts_in_place, allocs), *failed]
    chosen = [alloc for alloc in candidates if group in ("", alloc.task_group)]
    if not chosen:
        raise InvalidInput(
            f'job "{job_id}" has no running allocation to restart; `encamp job why {shlex.quote(job_id)}` says why'
        )
    return sorted(chosen, key=lambda alloc: (alloc.task_group, alloc.name, alloc.id))


def _restarts_in_place(alloc: Allocation) -> bool:
    if alloc.terminal:
        return False
    if alloc.client_status == ClientStatus.PENDING:
        # its first start has failed, e.g. at the pull of its image
        return any(state.waits_for_restart for state in alloc.task_states.values())
    return alloc.client_status == ClientStatus.RUNNING


def read_batch_size(text: str, total: int) -> int:
    """A number, or a percentage of `total`. Raises: InvalidInput."""
    digits = text.removesuffix("%")
    is_percentage = digits != text
    number = int(digits) if digits.isdecimal() and len(digits) <= _DIGITS_MAX else 0
    if number < 1 or (is_percentage and number > 100):
        raise InvalidInput(
            f"-batch-size {text[:40]!r}: give a number from 1, or a percentage from 1% to 100%"
        )
    return math.ceil(total * number / 100) if is_percentage else number


def has_restarted(alloc: Allocation, grant: Grant, task: str) -> bool:
    """Whether the restart has been carried out. That says nothing about the allocation's checks."""
    if not grant.is_used(alloc):
        return False
    if task in alloc.task_states:
        return not alloc.task_states[task].waits_for_restart
    waiting = (name for name, state in alloc.task_states.items() if state.waits_for_restart)
    return all(_has_crashed_since(alloc, name, grant.time_ns) for name in waiting)


def _has_crashed_since(alloc: Allocation, task: str, time_ns: int) -> bool:
    """Whether the task has had its attempt. After an earlier crash, the restart has yet to start it."""
    crash = alloc.crash
    is_down = crash is not None and crash.task == task and not crash.restarted_at_ns
    return is_down and alloc.task_states[task].last_restart_ns > time_ns
