"""User events: small messages to all members, without a guarantee of delivery. Pure.

Theory: each member delivers and forwards an event once, and remembers it for a while, so that push/pulls can deliver it
to members that have missed it. Never use events to transfer state, because they may be lost.

Source: serf's user events.
"""

from collections.abc import Sequence

from gossip import limits
from gossip.core.actions import Emit
from gossip.core.context import Context
from gossip.core.recent import Recent
from gossip.errors import Busy, TooLarge
from gossip.model import Event, EventKind, UserEvent
from gossip.wire.codec import encode, require_readable
from gossip.wire.messages import UserEventMessage

_EXCHANGED_MAX = 64
"""Number of latest events that a push/pull includes."""


class UserEvents:
    """Sends, receives and remembers events."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.seen: Recent[tuple[str, bytes]] = Recent(context.event_clock)

    def send(self, name: str, payload: bytes) -> None:
        """Send an event to all members, including this one. Raises: TooLarge, Refused, Busy."""
        size = len(name.encode()) + len(payload)
        if not name or size > limits.EVENT_BYTES_MAX:
            raise TooLarge(
                f"event {name!r}: name and payload take {size} bytes; 1-{limits.EVENT_BYTES_MAX} are possible"
            )
        waiting = len(self.context.user_events)
        if waiting >= limits.EVENTS_WAITING_MAX:
            raise Busy(
                f"event {name!r} was not sent: {waiting} events wait to be sent; send it a little later"
            )
        require_readable(encode(UserEventMessage(time=0, name=name, payload=payload)), f"event {name!r}")
        self._hear(UserEventMessage(time=self.context.event_clock.increment(), name=name, payload=payload))

    def hear(self, message: UserEventMessage) -> None:
        """Handle an event."""
        self._hear(message)

    def hear_old(self, messages: Sequence[UserEventMessage]) -> None:
        """Handle events from a push/pull: deliver new ones, but do not forward them."""
        for message in messages:
            self._deliver(message)

    def ignore_before_now(self) -> None:
        """Ignore all events that were sent before this moment."""
        self.seen.floor = max(self.seen.floor, self.context.event_clock.time + 1)

    def _hear(self, message: UserEventMessage) -> None:
        if self._deliver(message):
            self.context.broadcast(self.context.user_events, "", encode(message))

    def _deliver(self, message: UserEventMessage) -> bool:
        if not self.seen.is_news(message.time, (message.name, message.payload)):
            return False
        event = UserEvent(name=message.name, payload=message.payload, lamport_time=message.time)
        self.context.actions.append(Emit(Event(kind=EventKind.USER, user=event)))
        return True

    def recent(self) -> list[UserEventMessage]:
        """The newest events, for a push/pull."""
        return [
            UserEventMessage(time=time, name=name, payload=payload)
            for time, (name, payload) in self.seen.all()[-_EXCHANGED_MAX:]
        ]
