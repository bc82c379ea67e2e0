"""Autopilot: which server gets a vote, which one is removed, and when newer log entries may be written. Pure.

Theory: each check considers all members and returns at most one step, so that members change one at a time. A server is
healthy when the leader has heard from it recently and it is not far behind. A new server gets its vote after it has
been healthy for a while without a break. A dead server is removed only if the others have a healthy majority and at
least three voters. That happens soon when another server has taken its place (an even number of voters, or still
`min_quorum` of them). Otherwise it happens after a long time, because a removed server cannot come back as it was.

The gossip pool gives advice. A silent server that others still reach is not dead: only its way to the leader is cut.
One that has left on purpose is removed at once.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from daemon.consensus.peer_status import PeerStatus
from daemon.model.autopilot import AutopilotConfig
from daemon.model.base import NS_PER_S
from daemon.model.server import ServerRecord

#: removing dead servers never leaves fewer voters than this.
VOTERS_MIN = 3
#: a record without a member belongs to a server that is joining; after this long, to one that has left.
JOINING_S = 60.0


class Promote(NamedTuple):
    """Give a server its vote."""

    id: str


class Remove(NamedTuple):
    """Remove a dead server; `reason` is for people."""

    id: str
    reason: str


class RaiseLevel(NamedTuple):
    """All servers can read entries up to this schema."""

    level: int


class Forget(NamedTuple):
    """Delete the records of servers that are no longer members."""

    ids: tuple[str, ...]


Step = Promote | Remove | RaiseLevel | Forget


class Observation(NamedTuple):
    """The facts for one check."""

    now_s: float
    members: Sequence[PeerStatus]
    records: Mapping[str, ServerRecord]
    #: the leader's newest entry.
    last_index: int
    feature_level: int
    config: AutopilotConfig
    #: servers that answer others, according to the pool, and those that have left it on purpose. A server that does not
    #: gossip is in neither.
    present: frozenset[str] = frozenset()
    left: frozenset[str] = frozenset()


class Autopilot:
    """What the leader remembers: since when each server is healthy, and since when each record has no member."""

    def __init__(self) -> None:
        #: server -> since when it has been healthy without a break; unhealthy servers are missing.
        self.healthy_since_s: dict[str, float] = {}
        self._orphaned_since_s: dict[str, float] = {}

    def next_step(self, observed: Observation) -> Step | None:
        """Note the health of the servers, and return what must be done now, if anything."""
        healthy_ids = [member.id for member in observed.members if is_healthy(member, observed)]
        self.healthy_since_s = {id_: self.healthy_since_s.get(id_, observed.now_s) for id_ in healthy_ids}
        ids = {member.id for member in observed.members}
        orphaned_ids = [id_ for id_ in sorted(observed.records) if id_ not in ids]
        self._orphaned_since_s = {
            id_: self._orphaned_since_s.get(id_, observed.now_s) for id_ in orphaned_ids
        }
        return (
            self._level(observed)
            or self._remove(observed)
            or self._promote(observed)
            or self._forget(observed)
        )

    def _level(self, observed: Observation) -> RaiseLevel | None:
        records = [observed.records.get(member.id) for member in observed.members]
        level = min((record.feature_level if record is not None else 0 for record in records), default=0)
        return RaiseLevel(level) if level > observed.feature_level else None

    def _remove(self, observed: Observation) -> Remove | None:
        if not observed.config.cleanup_dead_servers:
            return None
        longest_silent_first = sorted(
            observed.members, key=lambda member: (-(member.last_contact_s or 0), member.id)
        )
        for member in longest_silent_first:
            if step := self._removal_of(member, observed):
                return step
        return None

    def _removal_of(self, member: PeerStatus, observed: Observation) -> Remove | None:
        """The step that removes a server, if it is dead or has left, and the others can do without it."""
        config = observed.config
        if member.id in observed.present:
            return None
        has_left = member.id in observed.left and member.id not in self.healthy_since_s
        silence_ns = int((member.last_contact_s or 0) * NS_PER_S)
        is_long_silent = silence_ns >= config.dead_server_last_contact_threshold_ns
        reason = f"silent for {silence_ns / NS_PER_S:.0f} s"
        if not member.is_voter:
            return Remove(member.id, reason) if is_long_silent or has_left else None
        voters = [each for each in observed.members if each.is_voter]
        remaining = len(voters) - 1
        healthy = sum(voter.id in self.healthy_since_s for voter in voters if voter.id != member.id)
        quorum = remaining // 2 + 1
        if healthy < quorum:
            return None
        if has_left:
            return Remove(member.id, "it has left the pool")
        if remaining < max(VOTERS_MIN, config.min_quorum):
            return None
        # an even number of voters, or more than min_quorum, means that a replacement has joined
        is_replaced = len(voters) % 2 == 0 or config.min_quorum > 0
        if is_replaced and silence_ns >= config.replaced_server_threshold_ns:
            return Remove(member.id, f"{reason}, and another has taken its place")
        return Remove(member.id, reason) if is_long_silent else None

    def _promote(self, observed: Observation) -> Promote | None:
        due_s = observed.now_s - observed.config.server_stabilization_time_ns / NS_PER_S
        for member in observed.members:
            if not member.is_voter and self.healthy_since_s.get(member.id, observed.now_s) <= due_s:
                return Promote(member.id)
        return None

    def _forget(self, observed: Observation) -> Forget | None:
        gone = [
            id_ for id_, since_s in self._orphaned_since_s.items() if observed.now_s - since_s >= JOINING_S
        ]
        return Forget(tuple(gone)) if gone else None


def is_healthy(member: PeerStatus, observed: Observation) -> bool:
    """True when the leader has heard from it recently, and it is not far behind."""
    config = observed.config
    return (
        member.last_contact_s is not None
        and member.last_contact_s * NS_PER_S <= config.last_contact_threshold_ns
        and observed.last_index - member.last_index <= config.max_trailing_logs
    )


def failure_tolerance(members: Sequence[PeerStatus], healthy: Mapping[str, float]) -> int:
    """How many more voters may fail before there is no leader."""
    voters = [member.id for member in members if member.is_voter]
    healthy_voters = sum(id_ in healthy for id_ in voters)
    quorum = len(voters) // 2 + 1
    return max(0, healthy_voters - quorum)
