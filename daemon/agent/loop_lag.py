"""Measures the lag of the agent's event loop, and the pauses of garbage collection.

Theory: a task sleeps for PERIOD_S repeatedly. The delay of its wake-up is what every request waits at that moment. The
same task notifies systemd's watchdog; when the loop hangs, the notifications stop, and systemd restarts the agent.
"""

import asyncio
import gc
import time
from collections.abc import Callable

#: time between two measurements.
PERIOD_S = 0.25
#: `Peak` covers the last one to two of these.
WINDOW_S = 60.0


class Peak:
    """Sum, number and recent maximum of durations. Pure."""

    def __init__(self) -> None:
        self.total_s = 0.0
        self.count = 0
        self._now_s = self._before_s = 0.0
        self._began_s = 0.0

    def add(self, seconds: float, now_s: float) -> None:
        """Take one duration into account."""
        self._rotate(now_s)
        self.total_s += seconds
        self.count += 1
        self._now_s = max(self._now_s, seconds)

    def recent_s(self, now_s: float) -> float:
        """The longest duration of the last minute or two."""
        self._rotate(now_s)
        return max(self._now_s, self._before_s)

    def _rotate(self, now_s: float) -> None:
        passed = now_s - self._began_s
        if passed >= WINDOW_S:
            self._before_s = self._now_s if passed < 2 * WINDOW_S else 0.0
            self._now_s, self._began_s = 0.0, now_s


class LoopLag:
    """Runs for as long as the agent. `on_sample` is called at each measurement."""

    def __init__(self, on_sample: Callable[[], None]) -> None:
        self._on_sample = on_sample
        self.lag = Peak()
        self.collections = Peak()
        self._collection_began_s = 0.0

    async def run(self) -> None:
        """Measure until cancelled."""
        loop = asyncio.get_running_loop()
        gc.callbacks.append(self._collecting)
        try:
            while True:
                due_s = loop.time() + PERIOD_S
                await asyncio.sleep(PERIOD_S)
                now_s = loop.time()
                self.lag.add(max(0.0, now_s - due_s), now_s)
                self._on_sample()
        finally:
            gc.callbacks.remove(self._collecting)

    def _collecting(self, phase: str, details: dict[str, int]) -> None:
        now_s = time.monotonic()
        if phase == "start":
            self._collection_began_s = now_s
        elif self._collection_began_s:
            self.collections.add(now_s - self._collection_began_s, now_s)
