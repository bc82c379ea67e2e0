"""Controller: a loop of the leader that brings the state closer to what it should be.

Theory: the handlers of its subscriptions only take notes and wake the loop; `reconcile` reads the state and proposes
what is missing. It is level-triggered: after a refused proposal, a missed change or an election, the next pass finds
the same need again.
"""

import asyncio
import logging
from abc import ABC, abstractmethod

from daemon.aio.signal import Signal
from daemon.model.errors import EncampError
from daemon.server.context import ServerContext
from daemon.server.controllers.subscriptions import Subscription
from plugins.loops import note_failure, note_success


class Controller(ABC):
    """One for each leadership. `Leader` passes it the changes, and runs it as a task."""

    #: how a pass that has failed is logged: "<failure>: <error>".
    log = logging.getLogger("encamp.server")
    failure = "a task of the leader failed and will be retried"
    failure_level = logging.WARNING
    #: the wait after a pass that has failed.
    retry_s = 1.0
    #: the shortest pause between two passes; 0: none. Slow passes pause longer, up to `retry_s`.
    pause_s = 0.0

    def __init__(self, context: ServerContext) -> None:
        self._context = context
        self._wakeup = Signal()

    def reset(self) -> None:  # noqa: B027
        """Read the whole state: before the first pass, and after the state was replaced."""

    def subscriptions(self) -> list[Subscription]:
        """The changes that it follows. For one log entry, the handlers are called in this order."""
        return []

    @abstractmethod
    async def reconcile(self) -> float | None:
        """One pass. Returns the seconds until the next one is due; None: not before `wake`. Raises: EncampError."""

    def wake(self) -> None:
        """Ask for a pass soon."""
        self._wakeup.notify()

    async def run(self) -> None:
        """Reconcile until the task is cancelled."""
        mono_s = self._context.clock.mono_s
        logged = ""
        while True:
            seen = self._wakeup.value
            began_s = mono_s()
            try:
                wait_s = await self.reconcile()
                logged = ""
                note_success(type(self).__name__)
            except EncampError as error:
                if self.failure_level >= logging.WARNING:
                    note_failure(type(self).__name__, error)
                if str(error) != logged:
                    self.log.log(self.failure_level, "%s: %s", self.failure, error)
                wait_s = self.retry_s
                logged = str(error)
            if self.pause_s:
                # limits slow passes to a fifth of the event loop's time
                await asyncio.sleep(min(self.retry_s, max(self.pause_s, 4 * (mono_s() - began_s))))
            await self._wakeup.wait_past(seen, wait_s)
