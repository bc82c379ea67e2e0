"""Discards: how the log takes back an entry whose rule has raised an exception.

Theory: an entry counts unless the log has an `EntryDiscard` for it. No server decides that alone. A rule may have
changed half of the state before it raised, so the state is rebuilt from a snapshot and the entries after it. A server
that has applied an entry, and then finds it discarded, does the same. See docs/decisions/failing-entries.md.
"""

from collections.abc import Iterable, Set
from contextlib import suppress

from daemon.consensus.logstore import LogStore, StoreCorrupt
from daemon.consensus.port import Entry, EntryKind
from daemon.model.errors import InvalidInput
from daemon.state.commands.base import Command
from daemon.state.commands.cluster import EntryDiscard, MembersSet, Noop
from daemon.state.state import State, decode_entry

#: a longer entry is no discard, and need not be decoded.
_DISCARD_BYTES_MAX = 128


def command_of(entry: Entry, state: State, discarded: Set[int] = frozenset()) -> Command:
    """What an entry means for the state before it. Raises: InvalidInput, when it cannot be read."""
    if entry.kind is EntryKind.MEMBERS:
        return MembersSet(time_ns=state.time_ns, members=entry.data)
    if entry.kind is EntryKind.NOOP or entry.index in discarded:
        return Noop(time_ns=state.time_ns)
    return decode_entry(entry.data)


def discarded_by(entries: Iterable[Entry]) -> set[int]:
    """The indexes that these entries discard."""
    indexes = set()
    for entry in entries:
        if entry.kind is EntryKind.COMMAND and len(entry.data) <= _DISCARD_BYTES_MAX:
            with suppress(InvalidInput):
                if isinstance(command := decode_entry(entry.data), EntryDiscard):
                    indexes.add(command.index)
    return indexes


def rebuilt(store: LogStore, unwritten: Iterable[Entry], through: int, discarded: Set[int]) -> State:
    """The state after the entry `through`. Runs in the writer's thread.

    `unwritten`: the entries that the store may lack. `discarded`: by the entries after `through`.

    Raises: StoreCorrupt, when the store has no snapshot from before a discarded entry.
    """
    newest = {entry.index: entry for entry in unwritten}
    for mark in (*store.snapshots(), None):
        start = mark.index + 1 if mark is not None else 1
        if not store.first_index <= start <= through + 1:
            continue
        known = {entry.index: entry for entry in store.slice(start, min(through, store.last_index))} | newest
        entries = [known[index] for index in range(start, through + 1)]
        skipped = discarded | discarded_by(entries)
        if any(index < start for index in skipped):
            continue
        state = State.restore(store.read_snapshot(mark)) if mark is not None else State()
        for entry in entries:
            state.apply(entry.index, command_of(entry, state, skipped))
        return state
    raise StoreCorrupt(
        "it has no snapshot that is old enough; move its directory away, and let it join as a new server",
        path=store.where,
    )
