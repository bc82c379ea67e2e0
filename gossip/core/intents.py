"""Intents: the plans of members to join or leave, ordered by a Lamport clock. Pure.

Theory: each member's record stores the time of the newest intent, even if that intent changed nothing. Without it, two
members would repeat each other's intents for ever. An intent is forwarded only if it was new. For unknown names, one
intent per name is kept until the member is introduced. If a living member hears that it wants to leave, but does not,
it answers with a later join intent. For a failed member, a leave intent means that it will not return.

Source: serf's intents; consul#7960 and #1062 for the storms of repeated intents.
"""

from gossip.core.context import Context
from gossip.core.membership import Membership
from gossip.errors import Refused
from gossip.model import State, valid_name
from gossip.wire.codec import encode
from gossip.wire.messages import JoinIntent, LeaveIntent


class Intents:
    """Reads and creates intents; the status itself belongs to membership."""

    def __init__(self, context: Context, membership: Membership) -> None:
        self.context = context
        self.membership = membership

    def announce_join(self) -> None:
        """Tell all members that this member joins."""
        time = self.context.member_clock.increment()
        self.membership.me.status_time = time
        self._broadcast(JoinIntent(time=time, node=self.context.name))

    def announce_leave(self, name: str) -> LeaveIntent:
        """Create a new leave intent, and apply it here; the caller must broadcast it."""
        intent = LeaveIntent(time=self.context.member_clock.increment(), node=name)
        record = self.context.table.get(name)
        if record is not None:
            record.status_time = intent.time
            self.membership.set_leaving(record, True)
        return intent

    def force_leave(self, name: str) -> None:
        """Tell all members that a failed member will not return. Raises: Refused for this member itself."""
        if name == self.context.name:
            raise Refused(f"{name!r} is this member itself; to leave the cluster, call leave()")
        if not valid_name(name):
            raise Refused(f"{name!r} cannot be the name of a member; members() has the names")
        self._broadcast(self.announce_leave(name))

    def hear_leave(self, message: LeaveIntent) -> None:
        """Handle a leave intent."""
        if not self._is_news(message.node, message.time, leave=True):
            return
        record = self.context.table.get(message.node)
        if record is self.membership.me and not self.membership.departing and not record.leaving:
            self.announce_join()  # this member does not want to leave: a later join intent corrects the error
            return
        if record is not None:
            self.membership.set_leaving(record, True)
        self._broadcast(message)

    def hear_join(self, message: JoinIntent) -> None:
        """Handle a join intent: a member joins, or does not leave after all."""
        if self.note_join(message.node, message.time):
            self._broadcast(message)

    def note_join(self, name: str, time: int) -> bool:
        """The same as `hear_join`, but without forwarding, for push/pulls. Returns whether the intent was new."""
        is_news = self._is_news(name, time, leave=False)
        record = self.context.table.get(name)
        if record is None or not record.leaving or not record.living or record is self.membership.me:
            return is_news
        # A restarted member may have joined with the very time of its earlier leave, so that its join is never new. A
        # leave takes seconds: a member that others still report long afterwards has stayed.
        is_overdue = self.context.now - record.leaving_s > 2 * self.context.timing.exchange.interval_s
        if is_news or (is_overdue and time == record.status_time):
            self.membership.set_leaving(record, False)
        return is_news

    def note_left(self, name: str, time: int) -> None:
        """Handle a push/pull's report that a member has left: applied to a failed member, if the report is newer."""
        record = self.context.table.get(name)
        if record is not None and record.state is State.DEAD and self._is_news(name, time, leave=True):
            self.membership.set_leaving(record, True)

    def _is_news(self, name: str, time: int, *, leave: bool) -> bool:
        self.context.member_clock.witness(time)
        record = self.context.table.get(name)
        if record is not None:
            if time <= record.status_time:
                return False
            record.status_time = time
            return True
        rumour = self.context.table.rumour(name, self.context.now)
        if time <= rumour.status_time:
            return False
        rumour.status_time, rumour.leave = time, leave
        return True

    def _broadcast(self, message: LeaveIntent | JoinIntent) -> None:
        self.context.broadcast(self.context.intents, message.node, encode(message))
