"""Restarts long-lived loops that fail, so that one unexpected exception cannot end a part of the agent for good."""

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import NamedTuple

log = logging.getLogger("encamp.loops")

_FIRST_S, _MAX_S = 0.5, 60.0
#: the failures of this process, by the kind of loop; for the agent's metrics.
FAILURES: Counter[str] = Counter()
#: a loop keeps failing after so many failures, none of which is later than this after the one before.
_STREAK, _STREAK_S = 5, _MAX_S + 15


class _Streak(NamedTuple):
    failures: int
    last_s: float
    error: str


_streaks: dict[str, _Streak] = {}


def note_failure(name: str, error: Exception) -> None:
    """Record that a loop of this process has failed, and will try again."""
    _forget_recovered()
    before = _streaks[name].failures if name in _streaks else 0
    _streaks[name] = _Streak(
        before + 1, asyncio.get_running_loop().time(), f"{type(error).__name__}: {error}"[:300]
    )


def note_success(name: str) -> None:
    _streaks.pop(name, None)


def failing_loops() -> dict[str, str]:
    """The loops that keep failing, with their last errors."""
    _forget_recovered()
    return {name: streak.error for name, streak in _streaks.items() if streak.failures >= _STREAK}


def _forget_recovered() -> None:
    now_s = asyncio.get_running_loop().time()
    for name in [name for name, streak in _streaks.items() if not 0 <= now_s - streak.last_s <= _STREAK_S]:
        del _streaks[name]


async def keep_running[T](
    kind: str,
    loop: Callable[[], Awaitable[T]],
    *,
    of: str = "",
    on_failure: Callable[[Exception], None] = lambda error: None,
) -> T:
    """Call `loop` until it returns. Each exception is logged and counted, and followed by a growing pause.

    `of`: what this loop of its `kind` works on. `on_failure`: tells those who do not read the log.
    """
    now_s, pause_s = asyncio.get_running_loop().time, _FIRST_S
    while True:
        began_s = now_s()
        try:
            return await loop()
        except Exception as error:
            if now_s() - began_s > _MAX_S:
                pause_s = _FIRST_S
            FAILURES[kind] += 1
            note_failure(f"{kind} {of}".strip(), error)
            log.exception("internal error in %s; restarting it in %g s", f"{kind} {of}".strip(), pause_s)
            on_failure(error)
        await asyncio.sleep(pause_s)
        pause_s = min(2 * pause_s, _MAX_S)
