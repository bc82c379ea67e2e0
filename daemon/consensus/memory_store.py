"""A LogStore in memory: for `agent -dev` without a directory, and as the reference for tests of the other stores.

Theory: it stores the same data in the same order as a store on disk. The data also survives `close`, as on a disk, so
that a new log can be opened on the same object.
"""

from collections.abc import Iterable, Iterator, Sequence
from uuid import uuid4

from daemon.consensus.logstore import (
    SnapshotSink,
    StoreBroken,
    StoreCorrupt,
    checked_sequence,
    entry_checksum,
)
from daemon.consensus.port import Entry, HardState, SnapshotMark

SNAPSHOTS_KEPT = 2


class MemoryStore:
    """Entries in a list."""

    where = "memory"

    def __init__(self, server_id: str = "") -> None:
        self.server_id = server_id or str(uuid4())
        self.cluster_id = ""
        self.first_index = 1
        self.last_index = 0
        self.commit_index = 0
        self.hard_state = HardState()
        self._entries: list[tuple[Entry, int]] = []
        self._compacted_term = 0
        self._snapshots: dict[SnapshotMark, tuple[bytes, ...]] = {}

    def open(self) -> None:
        """Check every entry."""
        for entry, checksum in self._entries:
            if entry_checksum(entry) != checksum:
                raise StoreCorrupt(f"memory: entry {entry.index} is damaged", index=entry.index)

    def note_committed(self, index: int) -> None:
        self.commit_index = index

    def term(self, index: int) -> int:
        if index == self.first_index - 1:
            return self._compacted_term
        if not self.first_index <= index <= self.last_index:
            return 0
        return self._entries[index - self.first_index][0].term

    def slice(self, low: int, high: int, max_bytes: int = 1 << 62) -> list[Entry]:
        """Entries from low to high."""
        found: list[Entry] = []
        size = 0
        for index in range(max(low, self.first_index), min(high, self.last_index) + 1):
            entry = self._entries[index - self.first_index][0]
            size += len(entry.data)
            if found and size > max_bytes:
                break
            found.append(entry)
        return found

    def append(
        self,
        entries: Sequence[Entry],
        hard_state: HardState | None = None,
        truncate_from: int = 0,
        cluster_id: str = "",
    ) -> None:
        last = min(self.last_index, truncate_from - 1) if truncate_from else self.last_index
        if last < self.first_index - 1:
            raise StoreBroken(f"memory: what was compacted cannot be truncated (from {truncate_from})")
        checked_sequence(entries, last, self.where)
        if hard_state is not None:
            self.hard_state = hard_state
        self.cluster_id = cluster_id or self.cluster_id
        del self._entries[last - self.first_index + 1 :]
        self._entries.extend((entry, entry_checksum(entry)) for entry in entries)
        self.last_index = last + len(entries)

    def compact(self, through_index: int) -> None:
        """Delete the entries up to this one."""
        through = min(through_index, self.last_index)
        if through < self.first_index:
            return
        self._compacted_term = self.term(through)
        del self._entries[: through - self.first_index + 1]
        self.first_index = through + 1

    def write_snapshot(self, mark: SnapshotMark, pieces: Iterable[bytes]) -> None:
        """Store the snapshot, and keep the previous one."""
        self._snapshots[mark] = tuple(pieces)
        for old in self.snapshots()[SNAPSHOTS_KEPT:]:
            del self._snapshots[old]

    def receive_snapshot(self, mark: SnapshotMark) -> SnapshotSink:
        """Collect the pieces until the snapshot is complete."""
        return _Sink(self, mark)

    def install(self, mark: SnapshotMark, hard_state: HardState | None = None) -> None:
        """Delete all entries; the next one follows the snapshot."""
        if hard_state is not None:
            self.hard_state = hard_state
        self._entries.clear()
        self._compacted_term = mark.term
        self.first_index = mark.index + 1
        self.last_index = mark.index

    def snapshots(self) -> list[SnapshotMark]:
        """The marks of all snapshots, newest first."""
        return sorted(self._snapshots, key=lambda mark: mark.index, reverse=True)

    def read_snapshot(self, mark: SnapshotMark) -> Iterator[bytes]:
        """The pieces of one snapshot."""
        return iter(self._snapshots[mark])

    def close(self) -> None:
        """Do nothing: the data stays, as on a disk."""


class _Sink:
    """A snapshot that is being received."""

    def __init__(self, store: MemoryStore, mark: SnapshotMark) -> None:
        self._store = store
        self._mark = mark
        self._pieces: list[bytes] = []

    def add(self, piece: bytes) -> None:
        self._pieces.append(piece)

    def finish(self) -> None:
        """Store the snapshot."""
        self._store.write_snapshot(self._mark, self._pieces)

    def close(self) -> None:
        """Delete the pieces."""
        self._pieces = []
