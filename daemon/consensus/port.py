"""The types that the Raft core and its shell exchange.

Theory: the core does no I/O. The shell passes proposals, messages, ticks and completions to it. After each of these,
`take()` returns what the shell must do: persist, send, apply. The shell does it and reports back: `persisted` when
entries are on disk, `applied` when they are in the state.
Rules for the shell: it writes the hard state and the entries of one Ready durably in one step. It sends
`messages_after_sync` only after that, and `messages_before_sync` at once. It applies committed entries in order,
without waiting for the disk.
Pure.
"""

from enum import IntEnum
from typing import Any

from daemon.model.base import Strict


class EntryKind(IntEnum):
    """The purpose of an entry."""

    #: starts a term; commits all earlier entries.
    NOOP = 0
    #: data is an encoded `daemon.state.commands.Envelope`.
    COMMAND = 1
    #: data is the new set of members; for cores with several servers.
    MEMBERS = 2


class Entry(Strict, frozen=True, kw_only=True, array_like=True):
    """One entry of the log. It never changes."""

    index: int
    term: int
    kind: EntryKind
    data: bytes = b""


class HardState(Strict, frozen=True, kw_only=True, array_like=True):
    """What must survive a crash in addition to the log: the term, and this server's vote in it."""

    term: int = 0
    vote: str = ""


class Role(IntEnum):
    """The current role of this server."""

    FOLLOWER = 0
    CANDIDATE = 1
    LEADER = 2


class SnapshotMark(Strict, frozen=True, kw_only=True, array_like=True):
    """The last entry that a snapshot contains."""

    index: int
    term: int


class Ready(Strict, frozen=True, kw_only=True):
    """What the shell must do now. Empty fields: nothing of that kind."""

    hard_state: HardState | None = None
    #: delete the log from this index on before `entries` are appended (0: delete nothing).
    truncate_from: int = 0
    entries: tuple[Entry, ...] = ()
    #: a snapshot from another server, which replaces the state and the log.
    snapshot: SnapshotMark | None = None
    #: (receiver, message); the messages are structs of the core.
    messages_before_sync: tuple[tuple[str, Any], ...] = ()
    messages_after_sync: tuple[tuple[str, Any], ...] = ()
    committed: tuple[Entry, ...] = ()
    #: (context of `read_index`, index): the read may be answered when this index is applied.
    reads: tuple[tuple[int, int], ...] = ()
    #: contexts of `read_index` that get no answer, because this server does not lead any more.
    lost_reads: tuple[int, ...] = ()
    #: (server, index): the server needs a snapshot that contains at least this index.
    snapshots_wanted: tuple[tuple[str, int], ...] = ()

    @property
    def to_persist(self) -> bool:
        """True when there is something to write to disk."""
        return bool(self.hard_state or self.entries or self.truncate_from or self.snapshot)
