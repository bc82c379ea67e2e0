"""Recent: distinguishes new events and queries from repeated ones, by their Lamport time. Pure.

Theory: a ring of slots, indexed by the time modulo its length; each slot contains the few messages of that time. A
message that is older than the ring, or than a minimum set at the join, does not count as new. A full slot accepts
nothing more: only an attacker would send 64 different events with the same Lamport time.

Source: serf's event buffer.
"""

from collections.abc import Hashable

from gossip import limits
from gossip.core.clock import LamportClock


class Recent[T: Hashable]:
    """The messages seen recently. `floor` is the lowest time that still counts as new."""

    def __init__(self, clock: LamportClock) -> None:
        self._clock = clock
        self._slots: list[tuple[int, list[T]] | None] = [None] * limits.EVENT_SLOTS
        self.floor = 0

    def is_news(self, time: int, identity: T) -> bool:
        """Whether this message is new; remembers it."""
        self._clock.witness(time)
        if (
            time < self.floor
            or time + limits.EVENT_SLOTS < self._clock.time
            or time >= limits.INCARNATION_MAX
        ):
            return False
        place = time % limits.EVENT_SLOTS
        slot = self._slots[place]
        if slot is None or slot[0] < time:
            self._slots[place] = (time, [identity])
            return True
        if slot[0] > time or identity in slot[1] or len(slot[1]) >= limits.EVENT_SLOT_ENTRIES_MAX:
            return False
        slot[1].append(identity)
        return True

    def all(self) -> list[tuple[int, T]]:
        """All remembered messages, oldest first."""
        slots = sorted((slot for slot in self._slots if slot is not None), key=lambda slot: slot[0])
        return [(time, identity) for time, identities in slots for identity in identities]
