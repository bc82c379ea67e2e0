"""The clock of a node. It runs at a steady rate, even when the wall clock is changed.

Theory: restart delays, kill timeouts and health checks depend on elapsed time, and some continue after a restart of the
agent. So the clock is the machine's monotonic clock plus an offset. The first agent after a boot of the machine sets
the offset from the time of day; a file passes it on to later agents. The servers translate the node's times for people
(daemon/server/nodes/reports.py).
"""

import asyncio
import logging
import time
from collections.abc import Callable
from pathlib import Path

log = logging.getLogger("encamp.node")

_LOOK_S = 10.0
#: smaller differences between two checks are normal adjustments: the wall clock was not set.
_SLACK_NS = 1_000_000_000


class NodeClock:
    """One for each node. The simulation passes its own time sources."""

    def __init__(
        self, wall_ns: Callable[[], int] = time.time_ns, mono_ns: Callable[[], int] = time.monotonic_ns
    ) -> None:
        self._wall_ns = wall_ns
        self._mono_ns = mono_ns
        #: offset to the monotonic clock.
        self.ahead_ns = wall_ns() - mono_ns()

    def now_ns(self) -> int:
        """The node's time."""
        return self._mono_ns() + self.ahead_ns

    def wall_ns(self) -> int:
        """The time of day. It may jump."""
        return self._wall_ns()

    def keep(self, path: Path, boot_id: str) -> None:
        """Use the offset of earlier agents since the machine's boot, and store it for later agents. Blocking. Raises:
        OSError."""
        try:
            boot, ahead = path.read_text().split()
            if boot == boot_id:
                self.ahead_ns = int(ahead)
                return
        except FileNotFoundError, ValueError:
            pass  # no agent ran here before, or it was killed while it wrote the file
        if boot_id:
            path.write_text(f"{boot_id} {self.ahead_ns}\n")

    def reach(self, time_ns: int) -> None:
        """Move the clock forward to `time_ns`, a time in the local state. That time has passed, even if the wall clock
        of a machine without a battery says otherwise."""
        self.ahead_ns += max(0, time_ns - self.now_ns())

    async def watch(self) -> None:
        """Log a warning whenever the wall clock was set. Runs for ever."""
        before = self._wall_ns() - self._mono_ns()
        while True:
            await asyncio.sleep(_LOOK_S)
            now = self._wall_ns() - self._mono_ns()
            if abs(now - before) > _SLACK_NS:
                log.warning(
                    "this machine's clock jumped by %+.0f s; the timers of tasks are not affected",
                    (now - before) / 1e9,
                )
            before = now
