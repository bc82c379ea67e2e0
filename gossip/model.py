"""The public data types: members, their states, and events. Pure."""

import enum
import re
from collections.abc import Mapping

import msgspec

from gossip import limits

Address = tuple[str, int]
"""IP address as text, and port."""

PROTOCOL_MIN = 1
"""Oldest protocol version that this code understands. It has no nacks."""
PROTOCOL_MAX = 2
"""Newest protocol version. Helpers also report an indirect probe that failed (nack)."""

_NAME = re.compile(r"[A-Za-z0-9._-]+\Z")


def valid_name(name: str) -> bool:
    """Whether a member may have this name."""
    return len(name) <= limits.NAME_BYTES_MAX and _NAME.match(name) is not None


class State(enum.IntEnum):
    """The belief of the failure detector. For equal incarnations, the higher value wins."""

    ALIVE = 0
    SUSPECT = 1
    DEAD = 2
    LEFT = 3


class Status(enum.StrEnum):
    """The status of a member, as users see it."""

    ALIVE = "alive"
    SUSPECT = "suspect"
    LEAVING = "leaving"
    FAILED = "failed"
    LEFT = "left"


class EventKind(enum.StrEnum):
    """The kind of an event."""

    JOIN = "join"
    UPDATE = "update"
    SUSPECT = "suspect"
    FAILED = "failed"
    LEFT = "left"
    REAP = "reap"
    USER = "user"
    RESYNC = "resync"
    CONFLICT = "conflict"


class Versions(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Protocol versions that a member understands (min to max) and speaks (current)."""

    min: int = PROTOCOL_MIN
    max: int = PROTOCOL_MAX
    current: int = PROTOCOL_MAX


class Member(msgspec.Struct, frozen=True, kw_only=True, eq=False):
    """The data of one member at one moment.

    Two are equal when their facts are: `changed_s` and `round_trip_s` do not count, because each member has its own.
    """

    name: str
    member_id: str = ""
    """Unique in the cluster, and the same for as long as the member keeps its data. Empty: an old version has none."""
    host: str
    port: int
    tags: Mapping[str, str] = {}
    status: Status = Status.ALIVE
    incarnation: int = 0
    versions: Versions = Versions()
    changed_s: float = 0.0
    """Time of the latest event about this member, on the clock of the event loop (`loop.time()`)."""
    round_trip_s: float | None = None
    """Smoothed time from a probe to its answer. None: not measured yet, or this member itself."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Member) and self._facts() == other._facts()

    __hash__ = None  # type: ignore[assignment]

    def _facts(self) -> tuple[object, ...]:
        return (
            self.name,
            self.member_id,
            self.address,
            self.tags,
            self.status,
            self.incarnation,
            self.versions,
        )

    @property
    def address(self) -> Address:
        """The address on which the member listens."""
        return (self.host, self.port)


class UserEvent(msgspec.Struct, frozen=True, kw_only=True):
    """An event that a user of the cluster has sent. It may be lost, but no reader gets it twice."""

    name: str
    payload: bytes = b""
    lamport_time: int = 0


class Event(msgspec.Struct, frozen=True, kw_only=True):
    """One entry of an event stream. `member` is set for all kinds except USER and RESYNC.

    RESYNC means that the reader was too slow, and events were dropped: read `members()` again, and continue.
    """

    kind: EventKind
    member: Member | None = None
    user: UserEvent | None = None
    before: Member | None = None
    """The same member as the latest earlier event showed it. None: this is the first event about it."""
    rival: Member | None = None
    """For CONFLICT: the other living member with the same name as `member`, or with the same member id."""


class Reply(msgspec.Struct, frozen=True, kw_only=True):
    """One member's answer to a query."""

    name: str
    payload: bytes = b""


class QueryResult(msgspec.Struct, frozen=True, kw_only=True):
    """All answers until the deadline, or until all members have answered."""

    asked: tuple[str, ...]
    """Names of the living members that matched when the query was sent."""
    replies: tuple[Reply, ...]
    """Answers in the order of arrival, one for each member."""
    acknowledged: tuple[str, ...] = ()
    """Members that confirmed the query, if acknowledgements were requested."""


class JoinResult(msgspec.Struct, frozen=True, kw_only=True):
    """The addresses that were joined, and why others were not."""

    joined: tuple[str, ...]
    failures: Mapping[str, str]
