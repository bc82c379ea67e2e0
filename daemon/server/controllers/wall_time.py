"""The controller of the wall time: writes to the log when the time of day and the cluster's time differ.

Theory: the two differ after a clock was set, or when a cluster continues after a time without servers. At the start of
a leadership, a difference is written at once. Later it must last for a while first, so that a clock that is wrong for a
moment does not change what people read. While nothing else is written, this controller also writes the time to the log
at intervals (daemon/server/clock.py).
"""

import logging

from daemon.model.base import NS_PER_S
from daemon.server.clock import TICK_S
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.state.commands.cluster import CalendarStep, Noop

log = logging.getLogger("encamp.clock")

INTERVAL_S = 1.0
#: smaller differences are ignored: servers' clocks differ a little.
SLACK_NS = 1 * NS_PER_S
#: how long a difference must last before people see the new time.
LASTING_NS = 10 * NS_PER_S


class WallTimeController(Controller):
    """Records steps of the wall clock."""

    work = "clock changes"
    log = log
    failure = "recording the time failed and will be retried"
    failure_level = logging.INFO

    def __init__(self, context: ServerContext) -> None:
        super().__init__(context)
        #: how far the time of day is ahead of the cluster's time, and since when.
        self._ahead_ns, self._since_ns = self._offset()
        self._is_new = True

    def _offset(self) -> tuple[int, int]:
        """How far the time of day is ahead of the cluster's time, and the cluster's time now."""
        now = self._context.clock.now_ns()
        return self._context.clock.wall_ns() - now, now

    async def reconcile(self) -> float:
        """Record a lasting difference between the two clocks, or else the time, if the log has been idle."""
        state = self._context.state
        ahead, now = self._offset()
        if abs(ahead - self._ahead_ns) > SLACK_NS:
            log.warning(
                "this server's clock was set %+.0f s; delays and deadlines are not affected, cron follows the new time",
                (ahead - self._ahead_ns) / NS_PER_S,
            )
            self._ahead_ns = ahead
            self._since_ns = now
        is_apart = abs(ahead - state.calendar.ahead_ns(now)) > SLACK_NS
        is_due = self._is_new or now - self._since_ns >= LASTING_NS
        if is_apart and is_due:
            await self._context.propose(CalendarStep(time_ns=now, from_ns=self._since_ns, ahead_ns=ahead))
        elif now - state.time_ns >= TICK_S * NS_PER_S:
            await self._context.propose(Noop(time_ns=now))
        self._is_new = False
        return INTERVAL_S
