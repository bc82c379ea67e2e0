"""Spreader: sends news to a few random members at regular intervals (gossip). Pure.

Theory: the timer runs only while broadcasts are waiting, and each member has its own phase. The receivers are alive and
suspect members, and additionally one of the members that died recently, so that a member that was declared dead by
mistake learns of it.

Source: memberlist's gossip loop. There, dead members take the places of living ones, which then hear too little when
many members die.
"""

from gossip.core.context import Context
from gossip.core.membership import Membership
from gossip.core.table import Record
from gossip.model import State


class Spreader:
    """Owns the gossip timer."""

    def __init__(self, context: Context, membership: Membership) -> None:
        self.context = context
        self.membership = membership
        self._ticking = False
        self._phase_s = context.rng.random() * context.timing.spreading.interval_s
        context.on_news = self.wake

    def wake(self) -> None:
        """Schedule the next gossip tick, at the next time in this member's own rhythm."""
        if self._ticking:
            return
        self._ticking = True
        interval = self.context.timing.spreading.interval_s
        left_s = interval - (self.context.now - self._phase_s) % interval
        # because of rounding errors, this time may be just before the current tick's: then take the next one
        self.context.after(left_s if left_s > interval / 1000 else left_s + interval, self._tick)

    def _tick(self) -> None:
        context = self.context
        self._ticking = False
        if not context.has_news:
            return
        listeners = context.table.pick(context.timing.spreading.fanout, lambda record: record.living)
        if (
            len(context.table.ring) >= context.table.living
        ):  # the ring has more entries than living members: some died recently
            listeners += context.table.pick(1, self._is_fresh_dead)
        for record in listeners:
            context.send(record.address, [])
        if not listeners:
            for queue in (context.about_members, *context.about_users):
                queue.clear()  # there is no receiver; a member that joins later gets everything by an exchange
        if context.has_news:
            self.wake()

    def _is_fresh_dead(self, record: Record) -> bool:
        age_s = self.context.now - record.changed_s
        return record.state is State.DEAD and age_s < self.context.timing.spreading.to_the_dead_s
