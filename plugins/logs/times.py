"""The index beside a log file, which says when its bytes were written.

Theory: `TASK.stdout.N` has the index `.TASK.outN.times`, whose name no pattern for log files matches. It is a list of
records (offset, nanoseconds since 1970): the bytes from that offset up to the next record have that time. Writes within
a millisecond share a record; when the index outgrows a quarter of its log, writes within a second do. The index is only
a help: an error in it never delays or loses output.
"""

import os
import struct

from plugins.folder import Folder

RECORD = struct.Struct(">QQ")
#: bytes that were written at least this long after the last record always get one of their own.
COARSE_NS = 1_000_000_000
_FINE_NS = 1_000_000
_FREE_BYTES = 4096


def index_name(stream: str, number: int) -> str:
    """The name of the index of one file of a stream, such as `web.stdout`."""
    task, _, kind = stream.rpartition(".")
    return f".{task}.{kind.removeprefix('std')}{number}.times"


class IndexWriter:
    """Appends to one index. It keeps no file open: a node may have thousands of streams."""

    def __init__(self, directory: Folder, name: str, most_bytes: int) -> None:
        self._dir = directory
        self._name = name
        self._most_bytes = most_bytes
        #: of the last record of this writer, and of the index after it.
        self._offset = self._time_ns = self._size = 0

    def note(self, offset: int, time_ns: int) -> None:
        """Bytes were written at this offset of the log."""
        gap_ns = _FINE_NS if self._size < _FREE_BYTES + offset // 4 else COARSE_NS
        if offset > self._offset and (
            abs(time_ns - self._time_ns) < gap_ns or self._size >= self._most_bytes
        ):
            return
        self._offset, self._time_ns = offset, time_ns
        try:
            self._append(offset, time_ns)
        except OSError:
            pass  # the disk is full, or a task has put something else there

    def _append(self, offset: int, time_ns: int) -> None:
        try:
            fd = self._dir.file(self._name, os.O_WRONLY)
        except FileNotFoundError:
            fd = self._dir.create(self._name)
        try:
            found = os.fstat(fd)
            if found.st_nlink != 1:
                return
            # at offset 0 the log is new, or an operator has emptied it
            at = found.st_size - found.st_size % RECORD.size if offset else 0
            if at < found.st_size:
                os.ftruncate(fd, at)
            self._size = at + os.pwrite(fd, RECORD.pack(offset, time_ns), at)
        finally:
            os.close(fd)
