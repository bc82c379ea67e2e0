"""Writes one stream of a task to numbered files: `DIR/TASK.stdout.0`, `.1`, ...; the newest has the highest number.

Theory: numbers only increase, and only the newest `files_max` files are kept. So a file never changes its name while a
reader follows the log. A stream that is opened again continues in its newest file. `splice` moves bytes directly from a
pipe into the file. A byte is always either in the pipe or in the file, so none is lost when the process is killed. A
full file still gets the rest of its last line, so that a line is split across two files only if it is very long. If the
current file was deleted or moved away, the stream continues in the next one.

A task may write into its own log directory. So every access goes through `plugins.folder`, and a file that has a second
name elsewhere is not used. If a file system does not support splice, we read and write up to 64 KiB at a time instead.
Then a kill between the two loses these bytes.

Not here: rate limits (`limit`), the index of times (`times`), reading logs (the node does this).
"""

import errno
import os
import time
lazy from collections.abc import Sequence

from plugins import syscalls
from plugins.folder import Folder, by_descriptor
from plugins.logs.times import IndexWriter, index_name

_SPLICE_FLAGS = getattr(os, "SPLICE_F_MOVE", 1) | getattr(os, "SPLICE_F_NONBLOCK", 2)
#: errors of an open when there is something else than our file, or when another process has a lease on it.
_PLANTED = (errno.EINVAL, errno.EAGAIN)
_COPY_BYTES = 64 * 1024
#: how much of a line may still be added to a full file; at most the size limit of the file once more.
_LINE_MAX_BYTES = 1024 * 1024


class RotatingFile:
    """The writer of one stream. Not thread-safe. It blocks on the disk like any write to a file."""

    def __init__(self, directory: str, name: str, *, files_max: int, file_max_bytes: int) -> None:
        """Open the newest file of `name` (such as `web.stdout`), or create number 0 if there is none.

        Raises: OSError when the directory is missing or not writable.
        """
        self._name = name
        self._files_max = max(1, files_max)
        self._file_max_bytes = max(1, file_max_bytes)
        self._line_max_bytes = min(_LINE_MAX_BYTES, self._file_max_bytes)
        self._can_splice = True
        self._fd = -1
        above, own = os.path.split(directory)
        with Folder.at(above or ".") as parent:
            self._dir = parent.folder(own)
        try:
            self._index = max(self.indexes(), default=0)
            self._open()
        except BaseException:
            self._dir.close()
            raise

    def indexes(self) -> list[int]:
        """Return the numbers of the existing files, unsorted."""
        prefix = self._name + "."
        return [
            int(entry[len(prefix) :])
            for entry in self._dir.names()
            if entry.startswith(prefix) and entry[len(prefix) :].isdecimal()
        ]

    def _open(self) -> None:
        for _ in range(100):
            fd = self._take(f"{self._name}.{self._index}")
            if fd >= 0:
                break
            # something else has this name: use the next number
            self._index += 1
        else:
            raise OSError(errno.EEXIST, f"no free number for log file {self._name}")
        old, self._fd = self._fd, fd
        self._times = IndexWriter(self._dir, index_name(self._name, self._index), self._file_max_bytes)
        if old >= 0:
            os.close(old)
        self._prune()

    def _take(self, name: str) -> int:
        """Open a log file, or create it if it is missing. -1 when something else has this name."""
        try:
            return self._dir.create(name)
        except FileExistsError:
            pass
        try:
            fd = self._dir.file(name, os.O_WRONLY)
        except OSError as error:
            if error.errno not in _PLANTED:
                raise
            return -1
        if os.fstat(fd).st_nlink == 1:
            return fd
        os.close(fd)
        return -1

    def _prune(self) -> None:
        for index in self.indexes():
            if index <= self._index - self._files_max:
                self._remove(f"{self._name}.{index}")
                self._remove(index_name(self._name, index))

    def _remove(self, name: str) -> None:
        try:
            os.unlink(name, dir_fd=self._dir.fd)
        except OSError:
            pass  # a directory or another user's file has our name; do not force its removal

    def _space(self) -> tuple[int, int]:
        """Return (end of the current file, how many more bytes fit; 0: only the rest of its last line).

        If the current file is full or gone, it first switches to the next one.
        """
        # checked each time, since an operator may truncate or remove the file at any moment
        size = os.fstat(self._fd).st_size
        is_gone = not self._is_there()
        if is_gone:
            self._remove(index_name(self._name, self._index))
        if is_gone or (size >= self._file_max_bytes and self._is_complete(size)):
            self._index += 1
            self._open()
            size = os.fstat(self._fd).st_size
        return size, max(0, self._file_max_bytes - size)

    def _is_there(self) -> bool:
        """Whether the current file still exists under its name."""
        try:
            return os.path.samestat(self._dir.look(f"{self._name}.{self._index}"), os.fstat(self._fd))
        except FileNotFoundError:
            return False

    def _is_complete(self, size: int) -> bool:
        """Whether a full file ends with a complete line, or its last line is too long to wait for."""
        if size >= self._file_max_bytes + self._line_max_bytes:
            return True
        fd = os.open(by_descriptor(self._fd), os.O_RDONLY | os.O_CLOEXEC)
        try:
            return os.pread(fd, 1, size - 1) == b"\n"
        finally:
            os.close(fd)

    def _rest(self, end: int, data: bytes, at: int = 0) -> int:
        """How many bytes from `at` on are added to a full file: up to the end of its last line, within the limit."""
        count = (data.find(b"\n", at) + 1 or len(data)) - at
        return min(count, self._file_max_bytes + self._line_max_bytes - end)

    def splice_from(self, pipe: int, count_max: int) -> int:
        """Move up to count_max bytes out of a non-blocking pipe. 0: end of file.

        Raises: BlockingIOError when the pipe is empty; OSError (ENOSPC, EDQUOT, ...), and the bytes stay in the pipe.
        """
        end, space = self._space()
        count = min(count_max, space or self._rest(end, peek(pipe, _COPY_BYTES)))
        if not count:
            return 0
        if self._can_splice:
            try:
                if moved := os.splice(pipe, self._fd, count, offset_dst=end, flags=_SPLICE_FLAGS):
                    self._times.note(end, time.time_ns())
                return moved
            except OSError as error:
                if error.errno != errno.EINVAL:
                    raise
                self._can_splice = False
        data = os.read(pipe, min(count, _COPY_BYTES))
        self.write(data)
        return len(data)

    def write(self, data: bytes, times: Sequence[tuple[int, int]] = ()) -> None:
        """Append bytes; switch to new files as often as necessary. `times`: (position, time) from 0 on; (): now."""
        at, times = 0, times or ((0, time.time_ns()),)
        while at < len(data):
            end, space = self._space()
            count = space or self._rest(end, data, at)
            count = os.pwrite(self._fd, memoryview(data)[at : at + count], end)
            for number, (begin, time_ns) in enumerate(times, 1):
                if begin < at + count and (number == len(times) or times[number][0] > at):
                    self._times.note(end + max(0, begin - at), time_ns)
            at += count

    def close(self) -> None:
        """Close the file descriptors. Idempotent."""
        self._dir.close()
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1


class NullFile:
    """Replaces the writer when a task's logs are disabled: it reads the pipe and drops the data."""

    def splice_from(self, pipe: int, count_max: int) -> int:
        """Read and drop up to count_max bytes. 0: end of file. Raises: BlockingIOError."""
        return len(os.read(pipe, min(count_max, _COPY_BYTES)))

    def close(self) -> None:
        """Do nothing."""


# Reads data from a pipe without removing it, with tee(2).


def peek(pipe: int, count_max: int) -> bytes:
    """Return the next bytes in a pipe, up to 64 KiB; b"" at the end of file. Raises: BlockingIOError when the pipe is
    empty."""
    read, write = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
    try:
        count = syscalls.tee(pipe, write, count_max)
        return os.read(read, count) if count else b""
    finally:
        os.close(read)
        os.close(write)
