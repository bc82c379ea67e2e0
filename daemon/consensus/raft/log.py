"""RaftLog: the part of the log that is in memory, and which part of it is on disk.

Theory: entries are appended in memory first; `take_unwritten` returns them for the disk. While a write is in progress,
a truncation may remove some of its entries. The completion of the write must then not count for them, not even if an
entry with the same index and term has been added again. Therefore each write remembers the last of its entries that is
still valid. Entries that could not be written, because the disk was full, stay in memory and are returned again.
Pure.

Not here: entries from before the last compaction; a server that needs them gets a snapshot. The shell decides how much
is kept, by `compact`.

Source: Raft paper 5.3.
"""

from collections import deque
from collections.abc import Iterable, Sequence

from daemon.consensus.port import Entry, SnapshotMark
from daemon.model.errors import check

#: the result of `term` for an entry that is not in memory.
UNKNOWN = -1


class _Write:
    """One batch on its way to the disk."""

    __slots__ = ("first", "index", "is_snapshot", "term", "through", "truncate_from")

    def __init__(self, first: int, index: int, term: int, truncate_from: int, is_snapshot: bool) -> None:
        self.first = first
        self.index = index
        self.term = term
        #: the last of its entries that is still part of the log.
        self.through = index
        self.truncate_from = truncate_from
        self.is_snapshot = is_snapshot


class RaftLog:
    """The entries after a mark. Indexes have no gaps; terms never decrease."""

    def __init__(self, mark: SnapshotMark, entries: Iterable[Entry]) -> None:
        """`entries`: the entries on disk after the mark."""
        self.mark_index = mark.index
        self.mark_term = mark.term
        self._entries = list(entries)
        self.last_index = mark.index
        self.last_term = mark.term
        for entry in self._entries:
            check(
                entry.index == self.last_index + 1 and entry.term >= self.last_term,
                "the log on disk has no gaps and its terms never go back",
                index=entry.index,
                term=entry.term,
                after=self.last_index,
                after_term=self.last_term,
            )
            self.last_index, self.last_term = entry.index, entry.term
        #: the log is durable up to this index.
        self.persisted_index = self.last_index
        self._emitted_index = self.last_index
        self._truncate_from = 0
        self._writes: deque[_Write] = deque()

    def term(self, index: int) -> int:
        """Term of an entry; `UNKNOWN` when it is not in memory."""
        offset = index - self.mark_index
        if offset == 0:
            return self.mark_term
        if offset < 0 or index > self.last_index:
            return UNKNOWN
        return self._entries[offset - 1].term

    def slice(self, low: int, high: int, bytes_max: int, entries_max: int) -> tuple[Entry, ...]:
        """Entries from low to high, both included: at least one, then as many as fit into the limits."""
        low = max(low, self.mark_index + 1)
        high = min(high, self.last_index, low + entries_max - 1)
        start = low - self.mark_index - 1
        found = self._entries[start : high - self.mark_index]
        size = 0
        for count, entry in enumerate(found):
            size += len(entry.data)
            if size > bytes_max and count:
                return tuple(found[:count])
        return tuple(found)

    def bytes_after(self, index: int) -> int:
        """The size of all data after an entry."""
        return sum(len(entry.data) for entry in self._entries[max(0, index - self.mark_index) :])

    def append(self, entries: Sequence[Entry]) -> None:
        if entries:
            check(entries[0].index == self.last_index + 1, "no gap in the log", index=entries[0].index)
            self._entries.extend(entries)
            self.last_index, self.last_term = entries[-1].index, entries[-1].term

    def truncate(self, index: int) -> None:
        """Delete the entries from this index on."""
        check(index > self.mark_index, "what a snapshot holds is not truncated", index=index)
        if index > self.last_index:
            return
        del self._entries[index - self.mark_index - 1 :]
        self.last_index = index - 1
        self.last_term = self._entries[-1].term if self._entries else self.mark_term
        if index <= self._emitted_index:
            self._truncate_from = min(self._truncate_from or index, index)
            self._emitted_index = index - 1
        self.persisted_index = min(self.persisted_index, index - 1)
        for write in self._writes:
            write.through = min(write.through, index - 1)

    def compact(self, index: int) -> None:
        """Delete the entries up to this index, which a snapshot contains."""
        if index <= self.mark_index:
            return
        check(index <= self.persisted_index, "only what is on disk is compacted", index=index)
        term = self.term(index)
        del self._entries[: index - self.mark_index]
        self.mark_index, self.mark_term = index, term

    def reset(self, mark: SnapshotMark) -> None:
        """Replace everything with a snapshot. Its write to disk is reported like any other write."""
        self._entries.clear()
        self.mark_index = self.last_index = self._emitted_index = mark.index
        self.mark_term = self.last_term = mark.term
        self.persisted_index = 0
        self._truncate_from = 0
        for write in self._writes:
            write.through = 0
        self._writes.append(_Write(mark.index, mark.index, mark.term, 0, True))

    def take_unwritten(self) -> tuple[int, tuple[Entry, ...]]:
        """What must be written: truncate from this index (0: do not truncate), then append these entries."""
        truncate_from, self._truncate_from = self._truncate_from, 0
        if self._emitted_index == self.last_index:
            if truncate_from:
                # not reported separately, but a full disk may refuse it; the completion of any later write includes it
                self._writes.append(_Write(truncate_from, UNKNOWN, UNKNOWN, truncate_from, False))
            return truncate_from, ()
        entries = tuple(self._entries[self._emitted_index - self.mark_index :])
        self._emitted_index = self.last_index
        self._writes.append(_Write(entries[0].index, self.last_index, self.last_term, truncate_from, False))
        return truncate_from, entries

    def persisted(self, index: int, term: int) -> bool:
        """Handle that the write that ended with this entry, and all earlier ones, are durable. False: no such write."""
        for count, write in enumerate(self._writes, 1):
            if write.index == index and write.term == term:
                for _ in range(count):
                    self._writes.popleft()
                self.persisted_index = max(self.persisted_index, write.through)
                return True
        return False

    def not_persisted(self, index: int) -> bool:
        """Handle that the disk has taken no entry from this index on, and no later write: return them again.

        False when one of these writes was a snapshot.
        """
        first = index
        for write in self._writes:
            if write.is_snapshot:
                return False
            first = min(first, write.first)
            if write.truncate_from:
                self._truncate_from = min(write.truncate_from, self._truncate_from or write.truncate_from)
        self._writes.clear()
        self._emitted_index = min(self._emitted_index, first - 1)
        return True
