"""Reads a task's log as one stream of bytes, across its rotated files.

Theory: a stream consists of the files `TASK.stdout.N`, ordered by N. The writer only appends to the newest file and
removes the oldest. A reader keeps its current file open, so it can read all of it even if the writer removes it. At the
end of the file, the reader continues with the next one, if there is one. It skips files that were removed before it
could open them.
"""

import asyncio
import os
import re
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from daemon.aio.threads import in_thread
from daemon.api.alloc_files import FileFrame, LogsRequest
from daemon.model.base import encode
from daemon.model.errors import EncampError, InvalidInput, NotFound
from daemon.node.disk.contain import list_directory, open_file
from daemon.node.ports import ServerStream
from daemon.node.serve.files import CHUNK_BYTES, POLL_S, start_offset
from plugins.logs.times import COARSE_NS, RECORD, index_name

STREAMS = ("stdout", "stderr")
TAIL_BYTES_MAX = 64 * 1024 * 1024
#: for plain streams. Frames name their files, so their reader sees such a gap by itself.
_GAP_LINE = b"\n[encamp: output is missing here, because its files were rotated out before they were read]\n"


class Place(NamedTuple):
    """A position in a stream: the number of a file, and an offset in it."""

    file: int
    at: int


class LogReader:
    """One reader of one stream. The files are in `folder` below `root`."""

    def __init__(self, root: Path, task: str, kind: str, folder: str = "alloc/logs") -> None:
        if kind not in STREAMS:
            raise InvalidInput(f"type must be stdout or stderr, it is {kind!r}")
        if "/" in task:
            raise InvalidInput(f"{task[:80]!r} is not the name of a task")
        self._root = root
        self._folder = folder
        self._prefix = f"{task}.{kind}"
        self._pattern = re.compile(re.escape(self._prefix) + r"\.(\d+)\Z")
        self._index = -1
        self._fd = -1
        self._at = 0
        self._times: TimeIndex | None = None
        #: the last `read` has passed over files that were removed before it could open them.
        self.has_skipped = False

    def _indexes(self) -> list[int]:
        try:
            found = list_directory(self._root, self._folder)
        except NotFound, InvalidInput:
            return []
        return sorted(int(match.group(1)) for file in found if (match := self._pattern.match(file.name)))

    def _open(self, index: int) -> bool:
        try:
            fd = open_file(self._root, f"{self._folder}/{self._prefix}.{index}")
        except NotFound, InvalidInput:
            return False
        self.close()
        self._fd, self._index, self._at = fd, index, 0
        return True

    def seek(self, offset: int, origin: str) -> None:
        """Move to an offset in the whole stream. Raises InvalidInput."""
        sizes = []
        for index in self._indexes():
            if self._open(index):
                sizes.append((index, os.fstat(self._fd).st_size))
        at = start_offset(offset, origin, sum(size for _, size in sizes))
        for index, size in sizes:
            if at <= size and self._open(index):
                self._at = at
                return
            at = max(0, at - size)

    def resume(self, file: str, offset: int) -> bool:
        """Move to the place that a frame has named. False: that file is gone, and the next one is read.

        Raises: InvalidInput.
        """
        match = self._pattern.match(file.removeprefix("alloc/logs/"))
        if match is None or offset < 0:
            raise InvalidInput(
                f"file and offset must be those of a frame, such as alloc/logs/{self._prefix}.0"
            )
        index = int(match.group(1)[:18])
        if not self._open(index):
            self._index = index - 1
            return False
        self._at = min(offset, os.fstat(self._fd).st_size)
        return True

    def seek_lines(self, count: int) -> None:
        """Move to the beginning of the last lines. It looks at TAIL_BYTES_MAX at most."""
        left, is_end = TAIL_BYTES_MAX, True
        for index in reversed(self._indexes()):
            if not self._open(index):
                continue
            self._at = os.fstat(self._fd).st_size
            while self._at and left > 0:
                if not count:
                    return
                begin = max(0, self._at - CHUNK_BYTES)
                data = os.pread(self._fd, self._at - begin, begin)
                # the end of the last line does not begin another
                end, is_end = len(data) - is_end, False
                while count and (end := data.rfind(b"\n", 0, end)) >= 0:
                    count -= 1
                self._at, left = begin + (0 if count else end + 1), left - len(data)
            if not count or left <= 0:
                return

    def skip_to(self, since_ns: int) -> None:
        """Move forward to what was written from this time on."""
        for index in self._indexes():
            if index > self._index:
                self._open(index)
            if index == self._index:
                found = os.fstat(self._fd)
                # file systems take their times from a clock that is a few milliseconds behind
                if found.st_mtime_ns + COARSE_NS >= since_ns:
                    self._at = max(self._at, min(self._time_index().offset_of(since_ns), found.st_size))
                    return
                self._at = found.st_size

    def rotated_until_ns(self) -> int:
        """If the reader is at the beginning of a log whose older files are gone: the time of that place. Else 0."""
        if self._at or self._index <= 0 or self._indexes()[:1] != [self._index]:
            return 0
        return self._time_index().times(0, 1, os.fstat(self._fd).st_mtime_ns)[0][1]

    def _time_index(self) -> TimeIndex:
        if not self._times:
            if self._times is not None:
                self._times.close()
            try:
                fd = open_file(self._root, f"{self._folder}/{index_name(self._prefix, self._index)}")
            except EncampError:
                fd = -1
            self._times = TimeIndex(fd)
        return self._times

    def end(self) -> Place:
        """The current end of the stream."""
        indexes = self._indexes()
        return (
            Place(indexes[-1], os.fstat(self._fd).st_size)
            if indexes and self._open(indexes[-1])
            else Place(-1, 0)
        )

    def last(self, most: int, after: Place) -> bytes:
        """The last `most` bytes, of those that were written after a position."""
        data = b""
        for index in reversed(self._indexes()):
            if index < after.file or len(data) >= most or not self._open(index):
                break
            size = os.fstat(self._fd).st_size
            begin = max(after.at if index == after.file else 0, size - (most - len(data)))
            data = os.pread(self._fd, max(0, size - begin), begin) + data
        return data

    def read(self) -> bytes:
        """The next bytes; b"" when there are none for now."""
        self.has_skipped = False
        while True:
            if self._fd >= 0:
                data = os.pread(self._fd, CHUNK_BYTES, self._at)
                if data:
                    self._at += len(data)
                    return data
            newer = [index for index in self._indexes() if index > self._index]
            if self._fd >= 0 and newer:
                # the writer closes a file before it creates the next one, so this file is complete now: read its last
                # bytes
                data = os.pread(self._fd, CHUNK_BYTES, self._at)
                if data:
                    self._at += len(data)
                    return data
            finished = self._index
            if not any(self._open(index) for index in newer):
                return b""
            if finished >= 0 and self._index > finished + 1:
                self.has_skipped = True

    def frame(self, *, timed: bool) -> FileFrame:
        """The next bytes with their place, and perhaps their times."""
        data, times = self.read(), None
        if data and timed:
            times = self._time_index().times(self._at - len(data), self._at, os.fstat(self._fd).st_mtime_ns)
        return FileFrame(
            data=data, file=f"alloc/logs/{self._prefix}.{self._index}", offset=self._at, times=times or ()
        )

    def close(self) -> None:
        """Close the file. Idempotent."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1
        if self._times is not None:
            self._times.close()
            self._times = None


async def stream_logs(
    reader: LogReader, stream: ServerStream, request: LogsRequest, ended: Callable[[], bool]
) -> None:
    """Send the log. With `follow`, the stream ends when `ended()` is true and all data is sent."""
    try:
        is_kept = True
        if request.file:
            is_kept = await in_thread(reader.resume, request.file, request.offset)
        elif request.lines is not None:
            await in_thread(reader.seek_lines, max(0, request.lines))
        else:
            await in_thread(reader.seek, request.offset, request.origin)
        if request.since_ns:
            await in_thread(reader.skip_to, request.since_ns)
        if request.framed:
            await stream.send(b"")
            if not is_kept:
                await stream.send(encode(FileFrame(file=request.file, file_event="file deleted")))
            if (
                request.reports_gap
                and (until_ns := await in_thread(reader.rotated_until_ns)) > request.since_ns
            ):
                await stream.send(encode(FileFrame(file_event="file deleted", times=((0, until_ns),))))
        is_idle = False
        while True:
            is_over = ended()
            frame = await in_thread(partial(reader.frame, timed=request.timed))
            if reader.has_skipped and not request.framed:
                await stream.send(_GAP_LINE)
            if not frame.data and (is_over or not request.follow):
                return
            if frame.data or (request.timed and request.framed and not is_idle):
                await stream.send(encode(frame) if request.framed else frame.data)
            if is_idle := not frame.data:
                await asyncio.sleep(POLL_S)
    finally:
        reader.close()


# Reads the index that says when the bytes of a log file were written (`plugins/logs/times.py`). Blocking.
#
# A task can write into the index, so no record is trusted: a damaged index gives wrong times, and nothing worse.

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
        if self._fd >= 0:
            os.close(self._fd)
