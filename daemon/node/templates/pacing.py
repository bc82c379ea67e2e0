"""Paces the re-rendering of templates and the restarts that follow.

Theory: a change is delayed up to three times. The debounce (`wait`) merges a burst of changes into one render. After
the files are written, a random splay spreads the signals and restarts of many tasks. A `rolling` template then waits
for a restart slot from the leader, so that only some allocations of a group restart at once.
"""

import asyncio
from collections.abc import Sequence
from random import Random

from daemon.aio.signal import Signal
from daemon.model.base import NS_PER_S
from daemon.model.template import Template

_DEFAULT_MIN_NS, _DEFAULT_MAX_NS = NS_PER_S, 10 * NS_PER_S


async def debounce(templates: Sequence[Template], changed: Signal) -> None:
    """Return when the data has not changed for `wait.min`, or after `wait.max`. The longest of all templates count."""
    waits = [each.wait for each in templates if each.wait is not None]
    min_s = max((each.min_ns for each in waits), default=_DEFAULT_MIN_NS) / NS_PER_S
    max_s = max((each.max_ns or 4 * each.min_ns for each in waits), default=_DEFAULT_MAX_NS) / NS_PER_S
    now = asyncio.get_running_loop().time
    deadline = now() + max_s
    while (left_s := deadline - now()) > 0:
        if not await changed.wait_past(changed.value, timeout_s=min(left_s, min_s)):
            return


def splay_s(changed: Sequence[Template], random_: Random) -> float:
    """The random delay before the task is notified of these templates."""
    return random_.random() * max(each.splay_ns for each in changed) / NS_PER_S


def needs_restart_slot(changed: Sequence[Template]) -> bool:
    """Whether these templates restart the task as part of a rolling restart."""
    return any(each.rolling and each.change_mode == "restart" for each in changed)
