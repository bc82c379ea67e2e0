"""The agent's pulse: how late its event loop runs, and how long garbage collection stops it.

Theory: a task sleeps for PERIOD_S again and again. What it wakes up late is what every request waits at that moment.
While it runs, it also tells systemd's watchdog that the agent is alive; when the loop hangs, these messages stop, and
systemd restarts the agent.
"""

from __future__ import annotations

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
        self._turn(now_s)
        self.total_s += seconds
        self.count += 1
        self._now_s = max(self._now_s, seconds)

    def recent_s(self, now_s: float) -> float:
        """The longest duration of the last minute or two."""
        self._turn(now_s)
        return max(self._now_s, self._before_s)

    def _turn(self, now_s: float) -> None:
        passed = now_s - self._began_s
        if passed >= WINDOW_S:
            self._before_s = self._now_s if passed < 2 * WINDOW_S else 0.0
            self._now_s, self._began_s = 0.0, now_s


class LoopLag:
    """Runs for as long as the agent. `on_beat` is called at each measurement."""

    def __init__(self, on_beat: Callable[[], None]) -> None:
        self._on_beat = on_beat
        self.lateness = Peak()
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
                self.lateness.add(max(0.0, now_s - due_s), now_s)
                self._on_beat()
        finally:
            gc.callbacks.remove(self._collecting)

    def _collecting(self, phase: str, details: dict[str, int]) -> None:
        now_s = time.monotonic()
        if phase == "start":
            self._collection_began_s = now_s
        elif self._collection_began_s:
            self.collections.add(now_s - self._collection_began_s, now_s)
