"""Backlog: the output of deleted tasks that could not be written yet, usually because the disk is full.

Theory: the deletion of a task must not wait for its log, because the task's restart and its replacement wait for the
deletion. So the pipe stays open here, and the write is retried. The pipes hold kernel memory, so only the newest ones
keep their bytes. Of the others only the number of bytes is kept, for a line in the log. What is given up entirely is
named in the supervisor's own log.
"""

import time

from plugins.supervisor.loop import Loop, Timer, log
from plugins.supervisor.pump import RETRY_S, Pump

#: streams that keep their bytes (up to PIPE_BYTES each), and streams that are kept at all (three descriptors each).
WHOLE_MAX = 64
STREAMS_MAX = 256
KEEP_S = 24 * 3600.0


class Backlog:
    """Owned by the supervisor, which stays while the backlog is not empty."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        #: pump -> when it is given up; the oldest first.
        self._pumps: dict[Pump, float] = {}
        self._timer: Timer | None = None

    def __len__(self) -> int:
        return len(self._pumps)

    def add(self, pump: Pump) -> None:
        """Take over a pump whose `drain` has failed."""
        pump.detach()
        self._pumps[pump] = time.monotonic() + KEEP_S
        if len(self._pumps) > STREAMS_MAX:
            self._give_up(next(iter(self._pumps)))
        for old in list(self._pumps)[:-WHOLE_MAX]:
            old.drop_unread()
        if self._timer is None:
            self._timer = self._loop.later(RETRY_S, self._retry)

    def flush(self) -> None:
        """Write what can be written now, the oldest output first."""
        for pump, until_s in list(self._pumps.items()):
            if pump.drain():
                del self._pumps[pump]
                pump.close()
            elif time.monotonic() >= until_s:
                self._give_up(pump)

    def _retry(self) -> None:
        self.flush()
        self._timer = self._loop.later(RETRY_S, self._retry) if self._pumps else None

    def close(self) -> None:
        """Try once more, and give up the rest."""
        self.flush()
        for pump in list(self._pumps):
            self._give_up(pump)

    def _give_up(self, pump: Pump) -> None:
        del self._pumps[pump]
        log(f"{pump.label}: the last {pump.unwritten} bytes of output are lost")
        pump.close()
