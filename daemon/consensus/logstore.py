"""The LogStore port: entries, hard state and snapshots on storage that survives a crash.

Theory: a store is synchronous and blocking. The shell calls it from a single thread, never from the event loop. When
`append` returns, all its arguments are durable, in one step: after a crash, either all of it is there or nothing.
Checksums show the store when its data has changed; it then refuses to open. The type of an error tells the caller what
to do. After `StoreFull`, nothing was written, and the caller may retry. After `StoreBroken`, the store accepts no more
writes, and only a restart shows whether the last batch is durable.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Protocol
from zlib import crc32

from daemon.consensus.port import Entry, HardState, SnapshotMark
from daemon.model.errors import EncampError, Unavailable


class StoreFull(Unavailable):
    """No space is left; nothing of the batch was written. The caller may retry later."""


class StoreBroken(Unavailable):
    """The disk failed with a write or fsync error, after which a retry is not safe."""


class StoreCorrupt(EncampError):
    """The data on disk has changed since it was written, or is from a later version. The message says what to do."""

    code = "invariant"


class SnapshotSink(Protocol):
    """Stores a snapshot that is being received from another server. All methods block."""

    def add(self, piece: bytes) -> None:
        """Add the next piece. Raises: StoreFull, StoreBroken."""
        ...

    def finish(self) -> None:
        """Make the snapshot durable after its last piece. Raises: StoreFull, StoreBroken."""
        ...

    def close(self) -> None:
        """Delete an unfinished snapshot. Idempotent."""
        ...


class LogStore(Protocol):
    """The storage of a server's log. All methods block."""

    @property
    def server_id(self) -> str:
        """The UUID of this store, made when it is created: after its disk was wiped, a server counts as a new one."""
        ...

    @property
    def cluster_id(self) -> str:
        """The cluster to which the log belongs; "" when it belongs to none yet."""
        ...

    @property
    def where(self) -> str:
        """The path or name of the store, for messages."""
        ...

    @property
    def first_index(self) -> int:
        """Index of the oldest stored entry; `last_index + 1` when there is none."""
        ...

    @property
    def last_index(self) -> int:
        """Index of the newest stored entry, or of the last one that compaction removed."""
        ...

    @property
    def hard_state(self) -> HardState:
        """The hard state that was last written."""
        ...

    @property
    def commit_index(self) -> int:
        """An index up to which the stored entries are committed. Later ones may be, too."""
        ...

    def note_committed(self, index: int) -> None:
        """Raise `commit_index` durably, if the disk allows it."""
        ...

    def open(self) -> None:
        """Read and check all data.

        Raises: StoreCorrupt, with instructions.
        """
        ...

    def term(self, index: int) -> int:
        """Term of an entry, or of the last one that compaction removed; 0 for any other that is not stored."""
        ...

    def slice(self, low: int, high: int, max_bytes: int = 1 << 62) -> list[Entry]:
        """Entries from low to high, both included: at least one, then as many as fit into `max_bytes`."""
        ...

    def append(
        self,
        entries: Sequence[Entry],
        hard_state: HardState | None = None,
        truncate_from: int = 0,
        cluster_id: str = "",
    ) -> None:
        """Write the hard state, the truncation, the entries and the cluster id durably, in one step.

        Raises: StoreFull, StoreBroken.
        """
        ...

    def compact(self, through_index: int) -> None:
        """Delete the entries up to this one, which a snapshot contains.

        Raises: StoreFull, StoreBroken.
        """
        ...

    def write_snapshot(self, mark: SnapshotMark, pieces: Iterable[bytes]) -> None:
        """Store a snapshot durably, and keep the previous one. May run in a separate thread.

        Raises: StoreFull, StoreBroken.
        """
        ...

    def receive_snapshot(self, mark: SnapshotMark) -> SnapshotSink:
        """Start to store a snapshot from another server. The log does not change.

        Raises: StoreFull, StoreBroken.
        """
        ...

    def install(self, mark: SnapshotMark, hard_state: HardState | None = None) -> None:
        """Replace the whole log with a received snapshot, durably. The next entry follows the snapshot.

        Raises: StoreFull, StoreBroken.
        """
        ...

    def snapshots(self) -> list[SnapshotMark]:
        """The marks of all stored snapshots, newest first."""
        ...

    def read_snapshot(self, mark: SnapshotMark) -> Iterator[bytes]:
        """The pieces of one snapshot.

        Raises: StoreCorrupt.
        """
        ...

    def close(self) -> None:
        """Release all resources. Does nothing when the store is closed already."""
        ...


def entry_checksum(entry: Entry) -> int:
    """A checksum over all fields of an entry."""
    head = b"%d %d %d " % (entry.index, entry.term, entry.kind)
    return crc32(entry.data, crc32(head))


def checked_sequence(entries: Sequence[Entry], after: int, where: str) -> None:
    """Check that the entries follow each other without a gap.

    Raises: StoreBroken, because a log with a gap must never be written.
    """
    for entry in entries:
        if entry.index != after + 1:
            raise StoreBroken(f"{where}: entry {entry.index} cannot follow {after}", index=entry.index)
        after = entry.index
