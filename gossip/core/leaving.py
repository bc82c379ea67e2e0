"""Leaver: leaves the cluster on purpose: announces it, declares itself dead, stays reachable for a moment, stops. Pure.

Theory: first, the leave intent is broadcast, so that the other members understand what follows as a leave. Then this
member broadcasts its own death, with itself as the accuser. Each step ends when its broadcast has been sent often
enough, or after a time limit. Afterwards this member still answers for a moment, so that no member suspects it before
the news has spread. A leave cannot be undone: to return, the application must create a new instance.

Source: serf's leave; memberlist#140 for the new instance.
"""

from collections.abc import Callable

from gossip.core.actions import Stopped
from gossip.core.context import Context
from gossip.core.intents import Intents
from gossip.core.membership import Membership
from gossip.core.timers import Timer
from gossip.wire.codec import encode


class Leaver:
    """Performs one leave."""

    def __init__(self, context: Context, membership: Membership, intents: Intents) -> None:
        self.context = context
        self.membership = membership
        self.intents = intents
        self.begun = False
        self.ended = False
        """Set when this member has left. It is silent from then on."""
        self._step: Callable[[], None] | None = None
        self._limit: Timer | None = None

    def begin(self) -> None:
        """Start to leave; repeated calls have no effect."""
        if self.begun:
            return
        self.begun = True
        self.context.persist("leave", sync=True)
        self.context.has_left = True
        intent = self.intents.announce_leave(self.context.name)
        if self.context.table.living <= 1:
            self._depart()
            return
        self._wait_for(self._depart)
        self.context.broadcast(
            self.context.intents, self.context.name, encode(intent), lambda: self._told(self._depart)
        )

    def yield_name(self) -> None:
        """Leave because another member keeps the name. The snapshot stays, for a start with another name."""
        if not self.begun:
            self.begun = True
            self._depart()

    def _depart(self) -> None:
        alone = self.context.table.living <= 1
        self._wait_for(self._linger)
        self.membership.depart(lambda: self._told(self._linger))
        if alone:
            self._told(self._linger)

    def _linger(self) -> None:
        self.context.after(self.context.timing.lifecycle.leave_delay_s, self._stop)

    def _stop(self) -> None:
        self.ended = True
        self.context.actions.append(Stopped())

    def _wait_for(self, step: Callable[[], None]) -> None:
        self._step = step
        due = self.context.now + self.context.timing.lifecycle.broadcast_timeout_s
        self._limit = self.context.timers.at(due, lambda: self._told(step))

    def _told(self, step: Callable[[], None]) -> None:
        if self._step != step:  # the time limit or the broadcast has already ended this step
            return
        self._step = None
        if self._limit is not None:
            self._limit.cancel()
        # not at once: this is called from inside the queue to which the next step writes
        self.context.after(0.0, step)
