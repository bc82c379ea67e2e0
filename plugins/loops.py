"""Restarts long-lived loops that fail, so that one unexpected exception cannot end a part of the agent for good."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import TypeVar

T = TypeVar("T")

log = logging.getLogger("encamp.loops")

_FIRST_S, _MAX_S = 0.5, 60.0
#: the failures of this process, by the kind of loop; for the agent's metrics.
FAILURES: Counter[str] = Counter()


async def keep_running(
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
            log.exception("internal error in %s; restarting it in %g s", f"{kind} {of}".strip(), pause_s)
            on_failure(error)
        await asyncio.sleep(pause_s)
        pause_s = min(2 * pause_s, _MAX_S)
