"""Searches a task's log where it lies, one short page at a time, forwards or backwards. Blocking.

Theory: a page ends after a moment, and names the place where the next one begins. So the node keeps nothing between two
pages, and no search holds a thread for long. The log is read in blocks of whole lines.
"""

import os
import time
from collections.abc import Iterator
from typing import NamedTuple

from daemon.api.log_search import LogScanRequest, ScanPage
from daemon.model.base import NS_PER_S
from daemon.model.monitoring.log_lines import Matcher, TimedLine
from daemon.node.serve.files import CHUNK_BYTES
from daemon.node.serve.logs import LogReader

PAGE_S = 0.2
#: a longer line is searched in pieces.
_LINE_BYTES_MAX = 1024 * 1024
#: a page is measured with this much for each line, besides its text.
_LINE_OVERHEAD_BYTES = 50
#: a last line without an end counts as finished when nothing has been added for this long.
_UNFINISHED_NS = NS_PER_S


class _Block(NamedTuple):
    data: bytes
    times: tuple[tuple[int, int], ...]
    #: where the scan goes on.
    place: tuple[int, int]
    #: the files just before this block are gone.
    follows_gap: bool


class LogScanner(LogReader):
    """For one page."""

    def scan(self, request: LogScanRequest) -> ScanPage:
        """Raises: InvalidInput."""
        try:
            return self._scan(request)
        finally:
            self.close()

    def _scan(self, request: LogScanRequest) -> ScanPage:
        wanted, matcher = request.wanted, Matcher(request.wanted)
        until_s = time.monotonic() + PAGE_S
        place = began = request.place or (self._end(request.follow) if request.backwards else None)
        blocks = self._backwards(place) if request.backwards else self._forwards(place, request.follow)
        lines: list[TimedLine] = []
        room, reached_ns, rotated_until_ns, is_done = request.page_bytes, 0, 0, True
        for block in blocks:
            first_ns, last_ns = block.times[0][1], block.times[-1][1]
            if block.follows_gap and first_ns > wanted.since_ns:
                rotated_until_ns = max(rotated_until_ns, first_ns)
            matching = matcher.lines(block.data, block.times)
            lines += reversed(matching) if request.backwards else matching
            room -= sum(len(line) + _LINE_OVERHEAD_BYTES for _, line in matching)
            place, reached_ns = block.place, first_ns if request.backwards else last_ns
            if reached_ns < wanted.since_ns if request.backwards else wanted.is_after(reached_ns):
                break
            if room <= 0 or time.monotonic() > until_s:
                is_done = False
                break
        return ScanPage(
            lines=tuple(lines),
            began=began,
            place=place,
            reached_ns=reached_ns,
            is_done=is_done,
            rotated_until_ns=rotated_until_ns,
        )

    def _end(self, follow: bool) -> tuple[int, int] | None:
        file, size = self.end()
        if file < 0:
            return None
        if not (follow and self._is_being_written()):
            return file, size
        begin = max(0, size - CHUNK_BYTES)
        return file, begin + _whole_bytes(os.pread(self._fd, size - begin, begin))

    def _is_being_written(self) -> bool:
        return abs(time.time_ns() - os.fstat(self._fd).st_mtime_ns) < _UNFINISHED_NS

    def _times_of(self, begin: int, end: int) -> tuple[tuple[int, int], ...]:
        return self._time_index().times(begin, end, os.fstat(self._fd).st_mtime_ns)

    def _forwards(self, place: tuple[int, int] | None, follow: bool) -> Iterator[_Block]:
        expected, offset = place or (0, 0)
        files = [file for file in self._indexes() if file >= expected]
        for file in files:
            if not self._open(file):
                continue
            follows_gap = file > expected
            # an operator may have emptied the file
            begin = 0 if follows_gap or offset > os.fstat(self._fd).st_size else offset
            may_grow = follow and file == files[-1] and self._is_being_written()
            while data := self._lines_from(begin, may_grow):
                end = begin + len(data)
                yield _Block(data, self._times_of(begin, end), (file, end), follows_gap)
                begin, follows_gap = end, False
            expected, offset = file + 1, 0

    def _lines_from(self, begin: int, may_grow: bool) -> bytes:
        for size in (CHUNK_BYTES, _LINE_BYTES_MAX):
            data = os.pread(self._fd, size, begin)
            if len(data) < size:
                return data[: _whole_bytes(data)] if may_grow else data
            if whole := _whole_bytes(data):
                return data[:whole]
        return data

    def _backwards(self, place: tuple[int, int] | None) -> Iterator[_Block]:
        if place is None:
            return
        file, end = place
        # of the oldest line that is left
        oldest_ns = time.time_ns()
        while self._open(file):
            size = os.fstat(self._fd).st_size
            end = min(end, size) if file == place[0] else size
            while end and (data := self._lines_before(end)):
                begin = end - len(data)
                yield _Block(data, self._times_of(begin, end), (file, begin), follows_gap=False)
                end = begin
            if not file:
                return
            oldest_ns = self._times_of(0, 1)[0][1]
            file -= 1
        yield _Block(b"", ((0, oldest_ns),), (file, 0), follows_gap=True)

    def _lines_before(self, end: int) -> bytes:
        for size in (CHUNK_BYTES, _LINE_BYTES_MAX):
            begin = max(0, end - size)
            data = os.pread(self._fd, end - begin, begin)
            if not begin:
                return data
            if cut := data.find(b"\n", 0, -1) + 1 or data.find(b"\r", 0, -2) + 1:
                return data[cut:]
        return data


def _whole_bytes(data: bytes) -> int:
    """Up to the end of the last line, or of the last state of a progress bar. A last return may begin a CRLF."""
    return data.rfind(b"\n") + 1 or data.rfind(b"\r", 0, -1) + 1
