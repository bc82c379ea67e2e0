"""Controller: a loop of the leader that brings the state closer to what it should be.

Theory: the handlers of its subscriptions only take notes and wake the loop; `reconcile` reads the state and proposes
what is missing. It is level-triggered: after a refused proposal, a missed change or an election, the next pass finds
the same need again.

No exception ends the loop. The step for one job, node or volume goes through `_isolate` or `_attempt_for`, and the
controller keeps an object for which it fails among those that are due. Any other exception may have cost notes, so
the controller reads the whole state again before its next pass.
"""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import ClassVar

from daemon.aio.faults import is_refusal
from daemon.aio.signal import Signal
from daemon.model.errors import EncampError, NotLeader, Unavailable
from daemon.model.monitoring.fault import CLUSTER, Subject
from daemon.server.context import ServerContext
from daemon.server.controllers.subscriptions import Subscription
from plugins.loops import note_failure, note_success


class Controller(ABC):
    """One for each leadership. `Leader` passes it the changes, and runs it as a task."""

    #: what it works on, as in "the work on deployments". Alerts show it.
    work: ClassVar[str]
    #: how a pass that was refused is logged: "<failure>: <error>".
    log = logging.getLogger("encamp.server")
    failure = "a task of the leader failed and will be retried"
    failure_level = logging.WARNING
    #: the wait after a pass that was refused.
    retry_s = 1.0
    #: the shortest pause between two passes; 0: none. Slow passes pause longer, up to `retry_s`.
    pause_s = 0.0

    def __init__(self, context: ServerContext) -> None:
        self._context = context
        self._wakeup = Signal()
        self._isolate = context.faults.work(self.work)
        #: the first refusal of one object's step in this pass.
        self._refusal: EncampError | None = None
        self._logged_refusal = ""
        self._has_lost_notes = False

    def reset(self) -> None:  # noqa: B027
        """Read the whole state: before the first pass, after the state was replaced, and after a fault."""

    def subscriptions(self) -> list[Subscription]:
        """The changes that it follows. For one log entry, the handlers are called in this order."""
        return []

    @abstractmethod
    async def reconcile(self) -> float | None:
        """One pass. Returns the seconds until the next one is due; None: not before `wake`. Raises: EncampError."""

    def wake(self) -> None:
        """Ask for a pass soon."""
        self._wakeup.notify()

    def isolated_subscriptions(self) -> list[Subscription]:
        """The subscriptions, with handlers that never raise."""
        return [each._replace(handler=partial(self._handle, each.handler)) for each in self.subscriptions()]

    def _handle(self, handler: Callable[[object], None], part: object) -> None:
        try:
            handler(part)
        except Exception as error:
            self._recover_from(error)
            # the other rows of this entry must not wait for the retry
            for row in part if isinstance(part, Sequence) else ():
                with suppress(Exception):
                    handler([row])

    def start_over(self) -> None:
        """Read the whole state, and ask for a pass."""
        try:
            self.reset()
        except Exception as error:
            self._recover_from(error)
        self.wake()

    def _recover_from(self, error: Exception) -> None:
        """Report an exception that belongs to no object, and have the next pass begin with the whole state."""
        self._has_lost_notes = True
        # a handler may fail for every log entry, which must neither postpone the retry nor fill the log
        if not self._isolate.wait_s(CLUSTER):
            self._isolate.fail(CLUSTER, error)
            self.wake()

    async def run(self) -> None:
        """Reconcile until the task is cancelled."""
        mono_s = self._context.clock.mono_s
        while True:
            seen = self._wakeup.value
            began_s = mono_s()
            wait_s = await self._pass()
            if self.pause_s:
                # limits slow passes to a fifth of the event loop's time
                await asyncio.sleep(min(self.retry_s, max(self.pause_s, 4 * (mono_s() - began_s))))
            await self._wakeup.wait_past(seen, _earliest(wait_s, self._isolate.next_retry_s()))

    async def _pass(self) -> float | None:
        """Returns the seconds until the next pass is due."""
        self._refusal = None
        wait_s = None
        try:
            self._renew_lost_notes()
            wait_s = await self.reconcile()
        except Exception as error:
            if is_refusal(error):
                self._refusal = error
            else:
                self._recover_from(error)
                await asyncio.sleep(self._isolate.wait_s(CLUSTER))
        if not self._has_lost_notes:
            self._isolate.succeed(CLUSTER)
        self._report_refusal()
        return wait_s if self._refusal is None else _earliest(wait_s, self.retry_s)

    def _renew_lost_notes(self) -> None:
        if self._has_lost_notes and not self._isolate.wait_s(CLUSTER):
            self._has_lost_notes = False
            self.start_over()

    def _report_refusal(self) -> None:
        error = self._refusal
        if error is None:
            self._logged_refusal = ""
            note_success(type(self).__name__)
            return
        if self.failure_level >= logging.WARNING:
            note_failure(type(self).__name__, error)
        if str(error) != self._logged_refusal:
            self.log.log(self.failure_level, "%s: %s", self.failure, error)
        self._logged_refusal = str(error)

    async def _attempt_for[**P](
        self, subject: Subject, step: Callable[P, Awaitable[object]], /, *args: P.args, **kwargs: P.kwargs
    ) -> bool:
        """Take one object's step, which may write to the log. Returns whether it has succeeded.

        Raises: Unavailable, NotLeader, which the other objects would get too.
        """
        try:
            await self._isolate.run(subject, step, *args, **kwargs)
        except Unavailable, NotLeader:
            raise
        except EncampError as error:
            self._refusal = self._refusal or error
            return False
        return not self._isolate.is_failing(subject)

    async def _attempt_for_nodes(
        self, node_ids: Sequence[str], step: Callable[[list[str]], Awaitable[None]]
    ) -> list[str]:
        """Take one step for several nodes, and after a fault for each alone. Returns those for which it has failed."""
        suspects = [id_ for id_ in node_ids if self._isolate.is_failing(Subject.node(id_))]
        others = [id_ for id_ in node_ids if id_ not in suspects]
        try:
            if others:
                await step(others)
        except Exception as error:
            if is_refusal(error):
                raise
            self._isolate.fail(CLUSTER, error)
            suspects = list(node_ids)
        return [id_ for id_ in suspects if not await self._attempt_for(Subject.node(id_), step, [id_])]


def _earliest(*waits_s: float | None) -> float | None:
    return min((wait_s for wait_s in waits_s if wait_s is not None), default=None)
