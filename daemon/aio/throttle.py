"""Throttle: a burst of requests starts in small groups, so that other work can run between them.

Theory: asyncio runs everything that is ready before it checks clocks and sockets again. If a thousand requests arrived
together, the loop would stall for a long time; a leader would be silent and lose its followers. Therefore requests
start only during the first BUDGET_S of each iteration of the loop. Later ones wait in a queue, and are admitted in
groups that grow while the groups are quick. However long other work takes, a group gets half the budget. Otherwise a
busy server would only read requests and their cancellations, and answer none.

Not here: a limit of how many requests run at the same time. A request that has started runs to its end.
"""

import asyncio
from collections import deque

#: seconds that one iteration of the loop may take.
BUDGET_S = 0.02
#: the most waiting requests that are admitted together.
GROUP_MAX = 256


class Throttle:
    """Admits all external requests of one event loop."""

    def __init__(self) -> None:
        self._waiting: deque[asyncio.Future[None]] = deque()
        self._group = 1
        #: start of this iteration of the loop. It is not measured while no request starts or waits.
        self._since_s = 0.0
        self._is_watched = False
        #: when the first one of the last group started; None: none has.
        self._group_since_s: float | None = None

    async def admit(self) -> None:
        """Return when the calling task may start."""
        loop = asyncio.get_running_loop()
        now_s = loop.time()
        if not self._is_watched:
            self._is_watched, self._since_s = True, now_s
            loop.call_soon(self._next, loop)
        if self._waiting or now_s - self._since_s >= BUDGET_S:
            waiter = loop.create_future()
            self._waiting.append(waiter)
            await waiter
            if self._group_since_s is None:
                self._group_since_s = loop.time()

    def _next(self, loop: asyncio.AbstractEventLoop) -> None:
        """Runs once in each iteration of the loop, while requests start or wait."""
        now_s = loop.time()
        took_s, self._since_s = now_s - self._since_s, now_s
        own_s = took_s if self._group_since_s is None else now_s - self._group_since_s
        self._group_since_s = None
        if not self._waiting:
            self._is_watched, self._group = False, 1
            return
        growth = BUDGET_S / max(min(took_s, 2 * own_s), BUDGET_S / 2)
        left = self._group = max(1, min(GROUP_MAX, int(self._group * growth)))
        while left and self._waiting:
            waiter = self._waiting.popleft()
            # a cancelled waiter does not count
            if not waiter.done():
                waiter.set_result(None)
                left -= 1
        loop.call_soon(self._next, loop)
