"""Pump: moves one output stream of a task from its FIFO to its rotated log.

Theory: a byte is always either in the pipe or in the file, never in this process (see logs.rotate). A rate limit, a
full disk, or a stopped or dead supervisor can interrupt the flow. The bytes then stay in the pipe, and the writer
blocks when PIPE_BYTES are unread. A log that stays unwritable must not stop the task for good, so after PATIENCE_S the
oldest bytes are dropped whenever the pipe fills, and the log later says how many. The task has its FIFO open for
reading and writing. So it never gets SIGPIPE, and the pipe exists as long as the task.
"""

import errno
import fcntl
import os
import sys
import termios
import time
lazy from collections.abc import Callable
lazy from typing import Any

from plugins.logs.limit import Bucket
from plugins.logs.rotate import NullFile, RotatingFile
from plugins.supervisor.loop import Loop, Timer, log
from plugins.supervisor.protocol import PIPE_BYTES

#: bytes that one stream may move before the others get their turn.
_TURN_BYTES = 1024 * 1024
#: seconds to wait after a failed write.
RETRY_S = 1.0
#: seconds for which a log that cannot be written may block its task, and seconds between two drops after that.
PATIENCE_S = 5.0
_DROP_S = 0.05
#: errors of a write after the log's directory was removed.
_REMOVED = (errno.ENOENT, errno.EBADF)


def enlarge(fd: int) -> None:
    """Enlarge a pipe as far as the kernel allows this user. With a smaller pipe, the writer only blocks earlier."""
    size = PIPE_BYTES
    while size > 65536:
        try:
            fcntl.fcntl(fd, fcntl.F_SETPIPE_SZ, size)
            return
        except OSError:
            size //= 2


def open_log(logs: dict[str, Any], stream: str) -> RotatingFile | NullFile:
    """Open the log of a stream. Raises: OSError."""
    if not logs or logs.get("disabled"):
        return NullFile()
    return RotatingFile(
        logs["dir"],
        f"{logs['name']}.{stream}",
        files_max=logs["files_max"],
        file_max_bytes=logs["file_max_bytes"],
    )


class Pump:
    """One FIFO and its log. Ends at the end of the file, or by `close`."""

    def __init__(
        self,
        loop: Loop,
        fd: int,
        sink: RotatingFile | NullFile,
        bucket: Bucket,
        label: str,
        on_end: Callable[[], None],
    ) -> None:
        self._loop = loop
        self.fd = fd
        self._sink = sink
        self._bucket = bucket
        self.label = label
        self._on_end = on_end
        self._retry: Timer | None = None
        #: since when writes fail; None: the last one succeeded.
        self._failing_s: float | None = None
        self._dropped = 0
        loop.watch(fd, self.turn)

    @property
    def is_open(self) -> bool:
        """True until all output was moved and all writers have ended."""
        return self.fd >= 0

    @property
    def unwritten(self) -> int:
        """Bytes that are in the pipe, or were dropped without a line in the log so far."""
        return self._unread() + self._dropped

    def _unread(self) -> int:
        return int.from_bytes(fcntl.ioctl(self.fd, termios.FIONREAD, bytes(4)), sys.byteorder)

    def turn(self) -> None:
        """Move as many bytes as currently possible."""
        if self.fd < 0:
            return
        left = _TURN_BYTES
        # read once: a bucket that fills during the turn is never empty, and the turn would go on byte by byte
        now_s = time.monotonic()
        while left > 0:
            allowed = self._bucket.allowed(left, now_s)
            if allowed == 0:
                self._pause(self._bucket.delay_s())
                return
            try:
                self._note_dropped()
                count = self._sink.splice_from(self.fd, allowed)
            except BlockingIOError:
                return
            except OSError as error:
                self._failed(error)
                return
            if count == 0:
                self.close()
                self._on_end()
                return
            self._failing_s = None
            self._bucket.took(count)
            left -= count

    def _failed(self, error: OSError) -> None:
        if self._failing_s is None:
            log(f"{self.label}: cannot write the log ({error}); retrying every {RETRY_S:g} s")
            self._failing_s = time.monotonic()
        if error.errno in _REMOVED:
            # the log's directory was removed: the log cannot be read any more, and the task must not block because of
            # it
            self._sink.close()
            self._sink = NullFile()
        is_late = time.monotonic() - self._failing_s >= PATIENCE_S
        if is_late and self._drop_oldest():
            self._pause(_DROP_S)
        else:
            self._pause(RETRY_S)

    def _drop_oldest(self) -> bool:
        """Make room in a pipe that is at least half full. True if it was."""
        size = fcntl.fcntl(self.fd, fcntl.F_GETPIPE_SZ)
        unread = self._unread()
        if unread < size // 2:
            return False
        self._dropped += len(os.read(self.fd, unread - size // 4))
        return True

    def drop_unread(self) -> None:
        """Empty the pipe. The log later says how many bytes it had."""
        if unread := self._unread():
            self._dropped += len(os.read(self.fd, unread))

    def _note_dropped(self) -> None:
        """Write to the log how many bytes were dropped, if any. Raises: OSError."""
        if self._dropped and isinstance(self._sink, RotatingFile):
            self._sink.write(
                b"\n[encamp: %d bytes were dropped while this log could not be written]\n" % self._dropped
            )
            self._dropped = 0

    def _pause(self, delay_s: float) -> None:
        self._loop.unwatch(self.fd)
        self._retry = self._loop.later(delay_s, self._resume)

    def _resume(self) -> None:
        self._retry = None
        if self.fd >= 0:
            self._loop.watch(self.fd, self.turn)
            self.turn()

    def drain(self) -> bool:
        """Move everything that is in the pipe, without a rate limit, after the task has ended.

        False: some output could not be written, and another call may succeed.
        """
        self._bucket.lift()
        while self.fd >= 0:
            try:
                self._note_dropped()
                if self._sink.splice_from(self.fd, _TURN_BYTES) == 0:
                    return True
            except BlockingIOError:
                return True
            except OSError as error:
                return error.errno in _REMOVED or not self.unwritten
        return True

    def detach(self) -> None:
        """Leave the loop: from now on only `drain` moves bytes."""
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None
        self._loop.unwatch(self.fd)

    def close(self) -> None:
        """Close the pipe and the log. Idempotent."""
        if self.fd >= 0:
            self.detach()
            os.close(self.fd)
            self.fd = -1
            self._sink.close()
