"""Conflicts: two living members with one name, or with one id: reports both, and settles who keeps it. Pure.

Theory: two groups that start apart may each have a member of the same name. When they merge, every member keeps the
one that it knows, and reports the conflict as an event with both records. It also tells that one of the other. Then
one of the two, or both, asks all members which address they have for the name. The address that more than half of
them have keeps the name; a member that does not answer counts for neither. In a tie, the lower address keeps it. The
loser leaves. First it tells the winner, which raises its incarnation, so that the leave does not apply to the winner.
Members of an old version have no vote. If two names have the same id, the later name takes a new id.

Source: serf's resolution of name conflicts, without its case in which both leave.
"""

import enum
from collections.abc import Sequence

import msgspec

from gossip import limits
from gossip.core.actions import Emit
from gossip.core.admission import as_member
from gossip.core.context import Context
from gossip.core.leaving import Leaver
from gossip.core.membership import Membership
from gossip.core.querying import RESERVED, Querying
from gossip.core.table import Record
from gossip.errors import TooLarge
from gossip.model import Address, Event, EventKind, Member, QueryResult, Reply
from gossip.wire.codec import encode
from gossip.wire.messages import Alive, Dead, Query

HOLDER = f"{RESERVED}holder"
_REPORT_EVERY_S = 300.0


class Holder(msgspec.Struct, frozen=True, kw_only=True):
    """A vote: the address that a member has for the name. An empty host is no vote."""

    host: str
    port: int


_decode_holder = msgspec.msgpack.Decoder(Holder).decode


class Verdict(enum.Enum):
    """What follows from the votes for one of the two."""

    KEEP = enum.auto()
    YIELD = enum.auto()
    OPEN = enum.auto()


def judge(mine: Address, rival: Address, votes: Sequence[Address], silent: int) -> Verdict:
    """Whether `mine` keeps the name, given the votes and the number of members that did not answer."""
    half = (len(votes) + silent) / 2
    if votes.count(mine) > half:
        return Verdict.KEEP
    if votes.count(rival) > half:
        return Verdict.YIELD
    if silent or votes.count(mine) != votes.count(rival):
        return Verdict.OPEN
    return Verdict.KEEP if mine < rival else Verdict.YIELD


class Conflicts:
    """Reports conflicts, and settles those of this member."""

    def __init__(self, context: Context, membership: Membership, querying: Querying, leaver: Leaver) -> None:
        self.context = context
        self.membership = membership
        self.querying = querying
        self.leaver = leaver
        self._reported_s: dict[tuple[str, Address], float] = {}
        self._rival: Alive | None = None
        """Set while this member's own name is in dispute."""
        membership.on_rival = self.hear_rival
        membership.on_twin = self.hear_twin

    def hear_rival(self, record: Record, message: Alive) -> None:
        """Handle the claim of another address to the name of a known member."""
        rival: Address = (message.host, message.port)
        if self._is_news(record.name, rival):
            text = f"{rival[0]}:{rival[1]} claims the name of {record.host}:{record.port}, which keeps it for now"
            self.context.notice("conflict", record.name, text)
            if record.living:
                self._report(record.member(), as_member(message))
            if record.living and record is not self.membership.me:
                self.context.send(record.address, [encode(_plain(message))])
        if record is self.membership.me and self.context.config.yield_name and not self.leaver.begun:
            if self._rival is None:  # first, both groups must have heard of each other
                self._ask_later()
            self._rival = message

    def _is_news(self, name: str, rival: Address) -> bool:
        now, key = self.context.now, (name, rival)
        if now - self._reported_s.get(key, -_REPORT_EVERY_S) < _REPORT_EVERY_S:
            return False
        self._reported_s.pop(key, None)
        if len(self._reported_s) >= limits.RUMOURS_MAX:
            del self._reported_s[next(iter(self._reported_s))]
        self._reported_s[key] = now
        return True

    def _report(self, member: Member, rival: Member) -> None:
        self.context.actions.append(Emit(Event(kind=EventKind.CONFLICT, member=member, rival=rival)))

    # ---- the vote

    def hear(self, handle: int, query: Query) -> None:
        """Answer which address this member has for a name."""
        record = self.context.table.get(query.payload.decode(errors="replace"))
        host, port = record.address if record is not None and record.living else ("", 0)
        self.querying.answer(handle, msgspec.msgpack.encode(Holder(host=host, port=port)))

    def _ask_later(self) -> None:
        self.context.after(self.querying.default_timeout_s(), self._ask)

    def _ask(self) -> None:
        if self.leaver.begun:
            return
        try:
            self.querying.ask(self._count, HOLDER, self.context.name.encode(), tags={})
        except TooLarge:  # too many open queries
            self._ask_later()

    def _count(self, result: QueryResult) -> None:
        rival, me = self._rival, self.membership.me
        if rival is None or self.leaver.begun:
            return
        others = [reply for reply in result.replies if reply.name != me.name]
        silent = sum(name != me.name for name in result.asked) - len(others)
        votes = [vote for vote in map(_vote, others) if vote is not None]
        address: Address = (rival.host, rival.port)
        verdict = judge(me.address, address, votes, silent)
        if verdict is Verdict.OPEN:
            self._ask_later()
            return
        self._rival = None
        count = f"{votes.count(me.address)} of {len(votes) + silent} members have this address for it"
        if verdict is Verdict.KEEP:
            self.context.notice("conflict", me.name, f"this member keeps its name: {count}")
            self.membership.outbid(rival.incarnation)
            self.context.send(address, [encode(self.membership.introduction(me))])
            return
        text = f"{address[0]}:{address[1]} keeps the name, and this member leaves: {count}; start it with another name"
        self.context.notice("conflict", me.name, text)
        farewell = Dead(incarnation=me.incarnation, node=me.name, accuser=me.name)
        self.context.send(address, [encode(farewell)])
        self.context.after(self.context.timing.lifecycle.leave_delay_s, self.leaver.yield_name)

    # ---- ids

    def hear_twin(self, record: Record) -> None:
        """Handle a living member with another name and this member's id."""
        me = self.membership.me
        if me.name < record.name or self.leaver.begun:
            return
        self._report(me.member(), record.member())
        text = f"{record.name!r} has the same member id, so this member takes a new one; do not copy snapshots or ids"
        self.context.notice("conflict", me.name, text)
        self.membership.renew_id()


def _vote(reply: Reply) -> Address | None:
    try:
        holder = _decode_holder(reply.payload)
    except msgspec.MsgspecError, UnicodeError, RecursionError, ValueError:
        return None
    return (holder.host, holder.port) if holder.host else None


def _plain(message: Alive) -> Alive:
    """The `alive` message in an entry of a push/pull."""
    return Alive(**{field: getattr(message, field) for field in Alive.__struct_fields__})
