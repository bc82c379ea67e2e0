"""Reads the index that says when the bytes of a log file were written (`plugins/logs/times.py`). Blocking.

A task can write into the index, so no record is trusted: a damaged index gives wrong times, and nothing worse.
"""

from __future__ import annotations

import os
from bisect import bisect_left, bisect_right

from plugins.logs.times import COARSE_NS, RECORD

_TIME_MAX_NS = 2**62
#: the most records for one piece of a log.
_RECORDS_MAX = 8192


class TimeIndex:
    """An open index, as a sequence of (offset, time). `fd` -1: the log has none."""

    def __init__(self, fd: int) -> None:
        self._fd = fd

    def __len__(self) -> int:
        return os.fstat(self._fd).st_size // RECORD.size if self._fd >= 0 else 0

    def __getitem__(self, at: int) -> tuple[int, int]:
        return (self._records(at, 1) or [(0, 0)])[0]

    def _records(self, at: int, count: int) -> list[tuple[int, int]]:
        data = os.pread(self._fd, count * RECORD.size, at * RECORD.size)
        whole = data[: len(data) - len(data) % RECORD.size]
        return [(offset, min(time_ns, _TIME_MAX_NS)) for offset, time_ns in RECORD.iter_unpack(whole)]

    def times(self, begin: int, end: int, modified_ns: int) -> tuple[tuple[int, int], ...]:
        """(position from `begin`, time) for these bytes of the log, which was last written at `modified_ns`."""
        first = bisect_right(self, begin, key=lambda record: record[0]) - 1
        last = bisect_left(self, end, key=lambda record: record[0])
        if last <= 0:
            return ((0, modified_ns),)
        records = self._records(max(0, first), min(max(1, last - max(0, first)), _RECORDS_MAX))
        if len(records) == 1 and first == len(self) - 1 and begin > records[0][0]:
            # the writer adds a record just after its bytes, and may not have got to that yet
            return ((0, modified_ns if modified_ns - records[0][1] > 2 * COARSE_NS else records[0][1]),)
        found = {0: records[0][1] if records else modified_ns}
        found |= {offset - begin: time_ns for offset, time_ns in records if begin < offset < end}
        return tuple(sorted(found.items()))

    def offset_of(self, since_ns: int) -> int:
        """The first byte that was not written before this time; of the last record at most."""
        at = min(bisect_left(self, since_ns, key=lambda record: record[1]), len(self) - 1)
        return self[at][0] if at > 0 else 0

    def close(self) -> None:
        """Close the file."""
        if self._fd >= 0:
            os.close(self._fd)
