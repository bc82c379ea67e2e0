"""Controller: a loop of the leader that brings the state closer to what it should be.

Theory: `observe` only takes notes and wakes the loop; `reconcile` reads the state and proposes what is missing. It is
level-triggered: after a refused proposal, a missed change or an election, the next pass finds the same need again.
"""

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod

from daemon.aio.signal import Signal
from daemon.model.errors import EncampError
from daemon.server.context import ServerContext
from daemon.state.changes import Changes
from daemon.state.tables import TOPICS
from plugins.loops import note_failure, note_success


class Controller(ABC):
    """One for each leadership. `Leader` passes it the changes, and runs it as a task."""

    #: `observe` is called only for entries that change one of these topics of the state; empty: for all.
    topics: tuple[str, ...] = ()
    #: how a pass that has failed is logged: "<failure>: <error>".
    log = logging.getLogger("encamp.server")
    failure = "a task of the leader failed and will be retried"
    failure_level = logging.WARNING
    #: the wait after a pass that has failed.
    retry_s = 1.0
    #: the shortest pause between two passes; 0: none. Slow passes pause longer, up to `retry_s`.
    pause_s = 0.0

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        # otherwise the controller would miss changes silently
        if unknown := set(cls.topics) - set(TOPICS):
            raise TypeError(f"{cls.__name__} observes {sorted(unknown)}; the topics are {', '.join(TOPICS)}")

    def __init__(self, context: ServerContext) -> None:
        self._context = context
        self._wakeup = Signal()

    def reset(self) -> None:  # noqa: B027
        """Read the whole state: before the first pass, and after the state was replaced."""

    def observe(self, changes: Changes) -> None:  # noqa: B027
        """Note what one log entry has changed."""

    def observes(self, topics: tuple[str, ...]) -> bool:
        """Whether `observe` has anything to do for an entry with these topics."""
        is_concerned = not self.topics or not set(topics).isdisjoint(self.topics)
        return is_concerned and type(self).observe is not Controller.observe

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
