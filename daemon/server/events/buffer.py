"""A bounded ring of the last changes, for the event stream. Readers that are too slow must resync. Pure.

Theory: the changes of an entry contain whole rows, before and after. A few thousand entries with hundreds of rows each
would take gigabytes. So the number of rows is limited, too.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator

from daemon.state.changes import Changes

#: entries kept; at 1,000 writes a second a reader may be four seconds late.
ENTRIES_MAX = 4096
#: changed rows kept, each with about 2 KB before and 2 KB after the change; the newest entry stays in any case.
ROWS_MAX = 16_384


class ChangeBuffer:
    """Keeps references to Changes; events are made only for readers."""

    def __init__(self, size: int = ENTRIES_MAX, rows: int = ROWS_MAX) -> None:
        self._ring: deque[Changes] = deque()
        self._size = size
        self._rows_max = rows
        self._rows = 0
        #: index of the newest entry that has left the ring.
        self._left = 0

    def observe(self, changes: Changes) -> None:
        """Consumer of changes."""
        if changes.reset:
            self._ring.clear()
            self._rows = self._left = 0
        elif not changes.empty:
            self._ring.append(changes)
            self._rows += _rows(changes)
            while len(self._ring) > self._size or (self._rows > self._rows_max and len(self._ring) > 1):
                oldest = self._ring.popleft()
                self._rows -= _rows(oldest)
                self._left = oldest.index

    def since(self, index: int) -> Iterator[Changes]:
        """Entries after `index`, oldest first."""
        return (changes for changes in list(self._ring) if changes.index > index)

    def lost(self, index: int) -> bool:
        """True when entries after `index` have left the ring already."""
        return 0 < index < self._left


def _rows(changes: Changes) -> int:
    """Rows that an entry keeps in memory; those of a block do not count, because they are columns."""
    return len(changes.allocs) + len(changes.evals) + len(changes.jobs) + len(changes.nodes)
