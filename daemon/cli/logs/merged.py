"""Reads several logs at once, and prints their lines in the order in which they were written, or their raw bytes.

Theory: each frame names the place after it, from which a node continues a stream that was closed or has broken.
The servers' search (`searched.py`) handles each line by itself, which is many times slower for a whole log.
"""

import re
import time
from collections.abc import Callable
from datetime import datetime
from itertools import groupby, pairwise
from typing import Any

from daemon.api.alloc_files import FS_LOGS, FileFrame
from daemon.api.log_archive import ARCHIVE_READ
from daemon.cli.connection.node_stream import NodeStream
from daemon.cli.connection.session import Session
from daemon.cli.logs.timeline import DELAY_S, Log, due
from daemon.cli.terminal.tail import Lines
from daemon.cli.terminal.text import paint
from daemon.model.base import decode
from daemon.model.errors import EncampError

#: of the tasks, in turn. Yellow is for stderr.
TASK_COLORS = ("cyan", "green", "magenta", "blue")
#: a followed log whose node has not answered for this long does not hold the others back.
_SILENT_S = 2.0
#: frames of one log in one turn, so that a task that writes without pause does not block the others.
_BURST = 16
#: the latest state of a progress bar is shown when nothing has followed it for this long.
_BAR_S = 1.0


class Output:
    """One log of one task. Without a label, timestamps or `since_ns`, its bytes are written as they arrive."""

    def __init__(
        self,
        session: Session,
        write: Callable[[bytes], None],
        *,
        label: str = "",
        pattern: re.Pattern[bytes] | None = None,
        timestamps: bool = False,
        paused: bool = False,
        **request: Any,
    ) -> None:
        """`label`: put before each line. `paused`: wait for `resume`. `request`: fields of a LogsRequest."""
        self._session = session
        self.write = write
        is_timed = bool(label or timestamps or request.get("since_ns"))
        #: for the part that has not been read.
        self.request: dict[str, Any] = request | {"framed": True, "timed": is_timed}
        self.log = Log(self)
        self._label = f"{label} ".encode() if label else b""
        self._lines = Lines(prefix=self._label, pattern=pattern, ends_at_return=bool(label))
        self._timestamps = timestamps
        #: on a terminal, the colour of the time tells the two outputs apart.
        self._is_marked = request["type"] == "stderr" and session.console.color
        self._time_ns = 0
        self._heard_s = self._written_s = time.monotonic()
        #: the number of the file that is being read; -1: the log has none yet.
        self._file_number: int | None = None
        #: reading has begun after the first file, or has missed one.
        self.lacks_files = False
        #: None while it is paused.
        self.stream: NodeStream | None = None
        self.log.is_idle = paused
        if not paused:
            self.resume()

    def resume(self) -> None:
        """Open the stream. It continues where it was paused."""
        self._heard_s, self.log.is_idle = time.monotonic(), False
        operation = ARCHIVE_READ if "node_id" in self.request else FS_LOGS
        self.stream = NodeStream(self._session, operation, **self.request)

    def pause(self) -> None:
        """Close the stream, and let the other logs go on without this one."""
        if self.stream is not None:
            self.stream.__exit__(None, None, None)
            self.stream, self.log.is_idle = None, True

    @property
    def can_resume(self) -> bool:
        """Whether a pause would lose nothing."""
        return self._file_number is not None

    def read(self) -> bool:
        """Take what has arrived, up to a limit. Returns whether anything has. Raises: EncampError."""
        for count in range(_BURST):
            if self.stream is None or self.log.is_full:
                return count > 0
            try:
                data = self.stream.recv(0)
            except TimeoutError:
                silent_s = time.monotonic() - self._heard_s
                if self.request.get("follow") and silent_s > _SILENT_S:
                    self.log.is_idle = True
                if self.request.get("follow") and time.monotonic() - self._written_s > _BAR_S:
                    self.log.add(self._time_ns, self._lines.progress(), self._written_s)
                return count > 0
            self._heard_s = time.monotonic()
            if data is None:
                self.end()
            elif data:
                self._take(decode(data, FileFrame))
        return True

    def _take(self, frame: FileFrame) -> None:
        if frame.file_event:
            self._warn_of_gap(before_ns=frame.times[0][1] if frame.times else 0)
            self._file_number = None
            return
        self._note_place(frame)
        if not self.request["timed"]:
            self.write(frame.data)
            return
        self.log.is_idle = not frame.data
        for (begin, time_ns), (end, _) in pairwise((*(frame.times or [(0, 0)]), (len(frame.data), 0))):
            self._time_ns = time_ns or self._time_ns
            if begin < end and not 0 < self._time_ns < self.request.get("since_ns", 0):
                if self._timestamps:
                    stamp = paint(timestamp(self._time_ns), "yellow", self._is_marked)
                    self._lines.prefix = f"{stamp} ".encode() + self._label
                self._written_s = self._heard_s
                self.log.add(self._time_ns, self._lines.feed(frame.data[begin:end]), self._heard_s)

    def _note_place(self, frame: FileFrame) -> None:
        """A task may rotate its files faster than they are read."""
        number = int(frame.file.rpartition(".")[2])
        if self._file_number is None:
            self.lacks_files |= number > 0
        elif number > self._file_number + 1:
            self._warn_of_gap()
        self._file_number = number
        file = frame.file if number >= 0 else ""
        self.request |= {"file": file, "offset": frame.offset, "lines": None, "reports_gap": False}

    def _warn_of_gap(self, before_ns: int = 0) -> None:
        """`before_ns`: the log's beginning is gone up to this time. 0: the part after what was read is."""
        self.lacks_files = True
        kind = self.request["type"]
        if before_ns:
            loss = (
                f"has no {kind} from before {timestamp(before_ns)}, because its older files were rotated out"
            )
        else:
            after = f" after {timestamp(self._time_ns)}" if self._time_ns else ""
            loss = f"has lost {kind}{after}, because its files were rotated out before they were read"
        self._session.console.warn(f"gap: {self.request['id'][:8]}/{self.request['task']} {loss}")

    def end(self) -> None:
        """Close the stream, and show its last line even if that is not complete. Idempotent."""
        if not self.log.has_ended:
            last_ns = self.log.waiting[-1][0] if self.log.waiting else self._time_ns
            self.log.add(last_ns, self._lines.end(), time.monotonic())
            self.log.has_ended = True
            self.pause()


def timestamp(time_ns: int) -> str:
    if not time_ns:
        return "-"
    when = datetime.fromtimestamp(time_ns // 1_000_000 / 1000).astimezone()
    return when.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def merge(
    outputs: list[Output],
    until_s: float | None = None,
    on_error: Callable[[Output, EncampError], None] | None = None,
) -> None:
    """Print until all have ended, or until a monotonic time. Removes the ended ones from the list.

    An output whose stream breaks is paused. Raises: its error, unless `on_error` takes it.
    """
    while outputs and (until_s is None or time.monotonic() < until_s):
        came = False
        for output in outputs:
            try:
                came |= output.read()
            except EncampError as error:
                output.pause()
                if on_error is None:
                    raise
                on_error(output, error)
        for output, pieces in groupby(
            due([each.log for each in outputs], time.monotonic()), lambda each: each[0]
        ):
            output.write(b"".join(lines for _, lines in pieces))
            came = True
        outputs[:] = [each for each in outputs if each.log.waiting or not each.log.has_ended]
        if outputs and not came:
            # all streams share one socket, so this ends when the others are due at the latest
            waiting = next((each.stream for each in outputs if each.stream and not each.log.waiting), None)
            if waiting is not None:
                waiting.poll(DELAY_S / 3)
            else:
                time.sleep(DELAY_S / 3)
