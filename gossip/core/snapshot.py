"""Snapshot lines: the data with which a member finds its cluster again after a restart. Pure.

Theory: text lines are appended: `alive: NAME HOST PORT`, `not-alive: NAME`, `clock: N`, `event-clock: N`,
`query-clock: N`, `id: NAME ID`, `leave`. For each member and clock, the last line counts. Incomplete and unknown
lines are skipped. After `leave`, the member does not rejoin.

Not here: files (shell/snapshots.py).

Source: serf's snapshot.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from gossip.model import Address, valid_name

_CLOCKS = {"clock": "member_time", "event-clock": "event_time", "query-clock": "query_time"}


@dataclass(slots=True)
class Snapshot:
    """The content of a snapshot."""

    members: dict[str, Address] = field(default_factory=dict)
    member_time: int = 0
    event_time: int = 0
    query_time: int = 0
    left: bool = False
    member_id: str = ""
    id_of: str = ""
    """The name of the member to which the id belongs. A member that was copied and renamed is another one."""
    skipped: int = 0
    """Number of lines that could not be parsed."""


def parse_snapshot(lines: Iterable[str], *, after_leave: bool = False) -> Snapshot:
    """Read the lines; `after_leave` keeps the members from before a leave."""
    snapshot = Snapshot()
    for line in lines:
        if line.strip() == "leave" and after_leave:
            snapshot.left = True
        elif not _replay(snapshot, line.strip()):
            snapshot.skipped += 1
    return snapshot


def _replay(snapshot: Snapshot, line: str) -> bool:
    kind, _, rest = line.partition(":")
    words = rest.split()
    if kind == "leave" and not words:
        snapshot.left = True
        snapshot.members.clear()
        return True
    if (
        kind == "alive"
        and len(words) == 3
        and valid_name(words[0])
        and words[2].isascii()
        and words[2].isdigit()
    ):
        snapshot.left = False
        snapshot.members[words[0]] = (words[1], int(words[2]))
        return True
    if kind == "not-alive" and len(words) == 1:
        snapshot.members.pop(words[0], None)
        return True
    if kind == "id" and len(words) == 2 and valid_name(words[0]) and valid_name(words[1]):
        snapshot.id_of, snapshot.member_id = words
        return True
    if kind in _CLOCKS and len(words) == 1 and words[0].isascii() and words[0].isdigit():
        setattr(snapshot, _CLOCKS[kind], max(getattr(snapshot, _CLOCKS[kind]), int(words[0])))
        return True
    return False


def clock_lines(member_time: int, event_time: int, query_time: int) -> list[str]:
    """The lines for the three clocks."""
    return [f"clock: {member_time}", f"event-clock: {event_time}", f"query-clock: {query_time}"]


def id_line(name: str, member_id: str) -> str:
    """The line for the id that this member has chosen."""
    return f"id: {name} {member_id}"


def alive_line(name: str, address: Address) -> str:
    """The line for one living member."""
    return f"alive: {name} {address[0]} {address[1]}"
