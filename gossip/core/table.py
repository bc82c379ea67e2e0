"""Table: one record per member, the ring of members to probe, and news about names that are not known yet. Pure.

Theory: records of members that died or left stay as tombstones, so that old news cannot revive them. The ring of
members to probe is shuffled in two halves. This limits the time between two probes of the same member to a round and a
half; a complete shuffle would allow almost two rounds. A new member is inserted at a random position, which limits the
time to its first probe, without a preference for any member. News about an unknown name waits, for a few minutes and in
limited number, until the member is introduced.

Not here: decisions about beliefs (membership.py).
"""

import random
from collections.abc import Callable, Iterator

from gossip import limits
from gossip.core.suspicion import Suspicion
from gossip.core.tags import decode_tags
from gossip.core.timers import Timer
from gossip.model import Address, Member, State, Status, Versions


class Record:
    """The belief about one member.

    `facts_incarnation` is the incarnation for which address, tags and versions are known. It is lower than
    `incarnation` when a suspicion or a death with a higher incarnation arrived first. `required` are the tags, encoded,
    without which it accepts no member; empty when that is not known. `changed_s` is the time of the last change of
    `state`. `shown` is the member in the latest event about it, and `shown_s` the time of that event.
    """

    __slots__ = (
        "changed_s",
        "facts_incarnation",
        "host",
        "in_ring",
        "incarnation",
        "leaving",
        "leaving_s",
        "member_id",
        "meta",
        "name",
        "port",
        "required",
        "round_trip_s",
        "shown",
        "shown_s",
        "state",
        "status_time",
        "suspicion",
        "timer",
        "versions",
    )

    def __init__(self, name: str, now: float) -> None:
        self.name = name
        self.member_id = ""
        self.host = ""
        self.port = 0
        self.meta = b""
        self.versions = Versions()
        self.required = b""
        self.round_trip_s: float | None = None
        self.shown: Member | None = None
        self.shown_s = now
        self.incarnation = 0
        self.facts_incarnation = 0
        self.state = State.ALIVE
        self.leaving = False
        #: since when it is believed to be leaving, if it is.
        self.leaving_s = now
        self.status_time = 0
        self.changed_s = now
        self.in_ring = False
        self.suspicion: Suspicion | None = None
        self.timer: Timer | None = None

    @property
    def address(self) -> Address:
        """The address on which the member listens."""
        return (self.host, self.port)

    @property
    def living(self) -> bool:
        """Whether it is alive or only suspected."""
        return self.state <= State.SUSPECT

    def status(self) -> Status:
        """The status that users see."""
        if self.state is State.LEFT:
            return Status.LEFT
        if self.state is State.DEAD:
            return Status.FAILED
        if self.leaving:
            return Status.LEAVING
        return Status.SUSPECT if self.state is State.SUSPECT else Status.ALIVE

    def member(self) -> Member:
        """A frozen copy for users."""
        return Member(
            name=self.name,
            member_id=self.member_id,
            host=self.host,
            port=self.port,
            tags=decode_tags(self.meta),
            status=self.status(),
            incarnation=self.incarnation,
            versions=self.versions,
            changed_s=self.shown_s,
            round_trip_s=self.round_trip_s,
        )


class Rumour:
    """The strongest bad news, and the newest intent, about a name that is not known yet."""

    __slots__ = ("accuser", "fact", "heard_s", "incarnation", "leave", "status_time")

    def __init__(self, now: float) -> None:
        self.heard_s = now
        self.fact = State.ALIVE
        self.incarnation = -1
        self.accuser = ""
        self.status_time = 0
        self.leave = False


class Table:
    """All records by name.

    Invariants: the count of living members is correct; the ring contains every other living member exactly once.
    """

    def __init__(self, name: str, rng: random.Random) -> None:
        self.name = name
        self.records: dict[str, Record] = {}
        self.ring: list[Record] = []
        self.living = 0
        self.tombstones = 0
        self._rumours: dict[str, Rumour] = {}
        self._cursor = 0
        self._rng = rng

    def get(self, name: str) -> Record | None:
        """The record with this name, or None."""
        return self.records.get(name)

    def with_id(self, member_id: str) -> Record | None:
        """The record with this member id, or None. After a change of name there may be several: prefers the living."""
        found = [record for record in self.records.values() if member_id and record.member_id == member_id]
        return min(found, key=lambda record: (record.state, record.name), default=None)

    def add(self, record: Record) -> None:
        """Add a new record of a living member."""
        self.records[record.name] = record
        self.living += 1
        self.enter_ring(record)

    def enter_ring(self, record: Record) -> None:
        """Add a member to the ring at a random position, so that it is probed."""
        if record.in_ring or record.name == self.name:
            return
        record.in_ring = True
        place = self._rng.randrange(len(self.ring) + 1)
        self.ring.insert(place, record)
        if place < self._cursor:
            self._cursor += 1

    def set_state(self, record: Record, state: State, now: float) -> None:
        """Change the state, and the counts that depend on it."""
        was_living = record.living
        if state is not record.state:
            record.changed_s = now
        record.state = state
        if was_living and not record.living:
            self.living -= 1
            self.tombstones += 1
        elif record.living and not was_living:
            self.living += 1
            self.tombstones -= 1
            self.enter_ring(record)

    def remove(self, record: Record) -> None:
        """Remove a tombstone."""
        del self.records[record.name]
        self.tombstones -= 1
        if record.in_ring:
            place = self.ring.index(record)
            self.ring.pop(place)
            record.in_ring = False
            if place < self._cursor:
                self._cursor -= 1

    def next_target(self, keep: Callable[[Record], bool]) -> Record | None:
        """The next living member to probe.

        At the end of a round, it removes the dead records from the ring that `keep` refuses, and shuffles the ring.
        """
        for _ in range(2):
            while self._cursor < len(self.ring):
                record = self.ring[self._cursor]
                self._cursor += 1
                if record.living:
                    return record
            self._cursor = 0
            for record in self.ring:
                record.in_ring = record.living or keep(record)
            self.ring = [record for record in self.ring if record.in_ring]
            self._shuffle()
        return None

    def _shuffle(self) -> None:
        """Shuffle each half separately for the next round, so that no member waits longer than a round and a half."""
        middle = (len(self.ring) + 1) // 2
        early, late = self.ring[:middle], self.ring[middle:]
        self._rng.shuffle(early)
        self._rng.shuffle(late)
        self.ring = early + late

    def pick(self, count: int, fits: Callable[[Record], bool]) -> list[Record]:
        """Up to `count` random members of the ring that fit.

        It first tries a sample. If that contains too few, it tries all members in random order, so that no candidate is
        missed in small clusters.
        """
        size = len(self.ring)
        wanted = min(count, size)
        if size > 4 * count:
            found = [record for record in self._rng.sample(self.ring, 3 * count) if fits(record)]
            if len(found) >= wanted:
                return found[:wanted]
        shuffled = list(self.ring)
        self._rng.shuffle(shuffled)
        return [record for record in shuffled if fits(record)][:wanted]

    def members(self) -> tuple[Member, ...]:
        """All members, including this one, sorted by name."""
        return tuple(self.records[name].member() for name in sorted(self.records))

    def all_living(self) -> Iterator[Record]:
        """All alive and suspect records, including this member's."""
        return (record for record in self.records.values() if record.living)

    def rumour(self, name: str, now: float) -> Rumour:
        """The waiting news about an unknown name; created if necessary. When there are too many, drops the oldest."""
        rumour = self._rumours.pop(name, None)
        if rumour is None or now - rumour.heard_s > limits.RUMOUR_S:
            rumour = Rumour(now)
        rumour.heard_s = now
        if len(self._rumours) >= limits.RUMOURS_MAX:
            del self._rumours[next(iter(self._rumours))]
        self._rumours[name] = rumour
        return rumour

    def take_rumour(self, name: str, now: float) -> Rumour | None:
        """The waiting news about a name that is being introduced, unless it is too old."""
        rumour = self._rumours.pop(name, None)
        return rumour if rumour is not None and now - rumour.heard_s <= limits.RUMOUR_S else None

    def check_invariants(self) -> None:
        """Raises: AssertionError when an invariant of the counts, the ring or the rumours is broken."""
        living = [record for record in self.records.values() if record.living]
        assert self.living == len(living), f"{self.name}: living {self.living}, counted {len(living)}"
        assert self.tombstones == len(self.records) - len(living), (
            f"{self.name}: tombstones {self.tombstones}"
        )
        names = [record.name for record in self.ring]
        assert len(names) == len(set(names)), f"{self.name}: the ring repeats itself"
        missing = {record.name for record in living} - set(names) - {self.name}
        assert not missing, f"{self.name}: never probed: {sorted(missing)}"
        assert self.name not in names, f"{self.name}: probes itself"
        assert len(self._rumours) <= limits.RUMOURS_MAX, f"{self.name}: {len(self._rumours)} rumours"
        assert 0 <= self._cursor <= len(self.ring), f"{self.name}: cursor {self._cursor}"
