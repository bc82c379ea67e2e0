"""Members: the servers of a cluster, which of them vote, and the changes from one set to the next.

Theory: each change adds, promotes or removes one server. So any majority of the old set and any majority of the new set
have a server in common. A server joins without a vote, receives the log, and is then promoted. For each server, a new
set takes effect as soon as its entry is in the log, committed or not. When the entry is truncated, the previous set is
in force again.
Pure.

Not here: the choice of members (autopilot and operators decide); joint consensus.

Source: Ongaro's thesis 4.1-4.2.
"""

from collections.abc import Iterable
from enum import IntEnum

import msgspec

from daemon.consensus.port import Entry, EntryKind
from daemon.model.base import Strict, decode
from daemon.model.errors import Conflict, InvalidInput, NotFound

ID_LENGTH_MAX = 128
ADDRESS_LENGTH_MAX = 256
#: more than any cluster needs; a larger set from outside is refused.
MEMBERS_MAX = 64


class Member(Strict, frozen=True, kw_only=True, array_like=True):
    """One server. Its id is the UUID of its data directory, so after its disk was wiped, a server is a new member."""

    id: str
    #: the core does not interpret it.
    address: str = ""
    is_voter: bool = True


class Members(Strict, frozen=True, kw_only=True, array_like=True):
    """A set of servers, sorted by id."""

    members: tuple[Member, ...] = ()


class ChangeKind(IntEnum):
    """The effect of one change."""

    ADD_NON_VOTER = 0
    PROMOTE = 1
    REMOVE = 2


class MemberChange(Strict, frozen=True, kw_only=True):
    """One change of the members."""

    kind: ChangeKind
    id: str
    address: str = ""


class Config:
    """A set in force: the members, and the index of the entry that contains them."""

    __slots__ = ("ids", "index", "members", "quorum", "voters")

    def __init__(self, index: int, members: Members) -> None:
        self.index = index
        self.members = members
        #: sorted, so that loops over them have the same order in every process.
        self.ids = tuple(member.id for member in members.members)
        self.voters = tuple(member.id for member in members.members if member.is_voter)
        self.quorum = len(self.voters) // 2 + 1


def members_of(voters: Iterable[str], non_voters: Iterable[str] = ()) -> Members:
    """Make a set from ids."""
    found = [Member(id=id_) for id_ in voters] + [Member(id=id_, is_voter=False) for id_ in non_voters]
    return checked(Members(members=tuple(sorted(found, key=lambda member: member.id))))


def checked(members: Members) -> Members:
    """Return the same set, if it is valid.

    Raises: InvalidInput.
    """
    ids = [member.id for member in members.members]
    if ids != sorted(set(ids)):
        raise InvalidInput(f"members must be sorted and named once each; got {ids[:MEMBERS_MAX]}")
    if not 1 <= len(ids) <= MEMBERS_MAX:
        raise InvalidInput(f"a cluster has 1 to {MEMBERS_MAX} members; got {len(ids)}")
    for member in members.members:
        if not 1 <= len(member.id) <= ID_LENGTH_MAX or len(member.address) > ADDRESS_LENGTH_MAX:
            raise InvalidInput(
                f"a member needs an id of 1 to {ID_LENGTH_MAX} characters and an address of at most "
                f"{ADDRESS_LENGTH_MAX}; got {member.id[:ID_LENGTH_MAX]!r}"
            )
    if not any(member.is_voter for member in members.members):
        raise InvalidInput("a cluster needs at least one voter")
    return members


def read_members(data: bytes) -> Members:
    """Read the members from an entry's data.

    Raises: InvalidInput.
    """
    return checked(decode(data, Members))


def changed(members: Members, change: MemberChange) -> Members:
    """The set after one change.

    Raises: Conflict, NotFound when the change is not possible; InvalidInput when no voter would be left.
    """
    known = {member.id: member for member in members.members}
    old = known.get(change.id)
    if change.kind is ChangeKind.ADD_NON_VOTER:
        if old is not None:
            raise Conflict(f"server {change.id} is a member already", id=change.id)
        known[change.id] = Member(id=change.id, address=change.address, is_voter=False)
    elif old is None:
        raise NotFound(f"server {change.id} is not a member; members: {', '.join(known)}", id=change.id)
    elif change.kind is ChangeKind.PROMOTE:
        if old.is_voter:
            raise Conflict(f"server {change.id} is a voter already", id=change.id)
        known[change.id] = msgspec.structs.replace(old, is_voter=True)
    else:
        del known[change.id]
    return checked(Members(members=tuple(known[id_] for id_ in sorted(known))))


class MemberHistory:
    """All sets in the log, in order. The last one is in force."""

    def __init__(self, index: int, members: Members, log: Iterable[Entry]) -> None:
        self._configs = [Config(index, members)]
        self.append(log)

    @property
    def latest(self) -> Config:
        """The set in force."""
        return self._configs[-1]

    def append(self, entries: Iterable[Entry]) -> None:
        """Read the sets from new entries."""
        for entry in entries:
            if entry.kind is EntryKind.MEMBERS:
                self._configs.append(Config(entry.index, read_members(entry.data)))

    def truncate(self, index: int) -> None:
        """Forget the sets from this index on, whose entries were truncated."""
        while self._configs[-1].index >= index and len(self._configs) > 1:
            self._configs.pop()

    def compact(self, index: int) -> None:
        """Forget sets that only a snapshot still contains, except the one that was in force at this index."""
        while len(self._configs) > 1 and self._configs[1].index <= index:
            del self._configs[0]

    def reset(self, index: int, members: Members) -> None:
        """Start again with the set of a snapshot, which replaces the log."""
        self._configs = [Config(index, members)]

    def at(self, index: int) -> Config:
        """The set in force at an index that is not compacted."""
        found = self._configs[0]
        for config in self._configs:
            if config.index <= index:
                found = config
        return found
