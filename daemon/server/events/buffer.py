"""A bounded ring of the last changes, for the event stream. Readers that are too slow must resync. Pure.

Theory: the changes of an entry contain whole rows, before and after. A few thousand entries with hundreds of rows each
would take gigabytes. So the number of rows is limited, too.
"""

from collections import deque
from collections.abc import Iterator
from itertools import takewhile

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
        #: index of the state before the first entry that was observed.
        self._begun: int | None = None

    def observe(self, changes: Changes) -> None:
        """Consumer of changes."""
        if self._begun is None:
            self._begun = changes.index - 1
        if changes.reset:
            self._ring.clear()
            self._rows = self._left = 0
            self._begun = changes.index
        elif not changes.empty:
            self._ring.append(changes)
            self._rows += _rows(changes)
            while len(self._ring) > self._size or (self._rows > self._rows_max and len(self._ring) > 1):
                oldest = self._ring.popleft()
                self._rows -= _rows(oldest)
                self._left = oldest.index

    def since(self, index: int) -> Iterator[Changes]:
        """Entries after `index`, oldest first."""
        return reversed(list(takewhile(lambda changes: changes.index > index, reversed(self._ring))))

    def complete_after(self, index_now: int) -> int:
        """The index after which no entry is missing."""
        return max(self._left, index_now if self._begun is None else self._begun)

    def before_last(self, count: int) -> int:
        """The index after which there are at most so many entries."""
        return self._ring[-count - 1].index if len(self._ring) > count else 0

    def lost(self, index: int) -> bool:
        """True when entries after `index` have left the ring already."""
        return 0 < index < self._left


def _rows(changes: Changes) -> int:
    """Rows that an entry keeps in memory; those of a block do not count, because they are columns."""
    return sum(map(len, (changes.allocs, changes.evals, changes.jobs, changes.nodes, changes.pairs)))
