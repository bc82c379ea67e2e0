"""Reads several logs at once, and prints their lines in the order in which they were written."""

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
from daemon.cli.logs.pump import BURST
from daemon.cli.logs.timeline import DELAY_S, Log, due
from daemon.cli.terminal.tail import Lines
from daemon.cli.terminal.text import paint
from daemon.model.base import decode
from daemon.model.errors import EncampError

#: of the tasks, in turn. Yellow is for stderr.
TASK_COLORS = ("cyan", "green", "magenta", "blue")
#: a followed log whose node has not answered for this long does not hold the others back.
_SILENT_S = 2.0
#: how far a node's clock may be behind, for a log that is resumed before any of its lines has told the time.
_SKEW_NS = 600 * 10**9
#: the latest state of a progress bar is shown when nothing has followed it for this long.
_BAR_S = 1.0


class Output:
    """One log of one task."""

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
        self.request = request
        self.log = Log(self)
        self._label = f"{label} ".encode() if label else b""
        self._lines = Lines(prefix=self._label, pattern=pattern, ends_at_return=bool(label))
        self._timestamps = timestamps
        #: on a terminal, the colour of the time tells the two outputs apart.
        self._is_marked = request["type"] == "stderr" and session.console.color
        self._time_ns = 0
        self._heard_s = self._written_s = time.monotonic()
        #: the number of the file and the offset up to which the log was read.
        self._place: tuple[int, int] | None = None
        #: a stream has been opened again, and has not said yet where it begins.
        self._is_resuming = False
        self._began_ns = time.time_ns()
        #: None while it is paused.
        self.stream: NodeStream | None = None
        self.log.is_idle = paused
        if not paused:
            self.resume()

    def resume(self) -> None:
        """Open the stream. It continues where it was paused."""
        request = self.request
        wants_history = bool(request.get("reports_gap") or request.get("since_ns"))
        request["reports_gap"] = wants_history and self._place is None
        if self._place is not None:
            # the times are approximate, so it begins earlier and skips what it knows
            since_ns = max(1, self._time_ns - 10**9) if self._time_ns else self._began_ns - _SKEW_NS
            self._is_resuming = bool(self._time_ns)
            request = request | {"lines": None, "origin": "start", "offset": 0, "since_ns": since_ns}
        self._heard_s, self.log.is_idle = time.monotonic(), False
        operation = ARCHIVE_READ if "node_id" in request else FS_LOGS
        self.stream = NodeStream(self._session, operation, framed=True, timed=True, **request)

    def pause(self) -> None:
        """Close the stream, and let the other logs go on without this one."""
        if self.stream is not None:
            self.stream.__exit__(None, None, None)
            self.stream, self.log.is_idle = None, True

    @property
    def can_resume(self) -> bool:
        """Whether a pause would lose nothing."""
        return self._place is not None

    @property
    def unread_since_ns(self) -> int:
        """The time from which another reader would go on."""
        return self._time_ns + 1 if self._time_ns else self._began_ns

    def read(self) -> bool:
        """Take what has arrived, up to a limit. Returns whether anything has. Raises: EncampError."""
        for count in range(BURST):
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
        if frame.file_event and frame.times:
            self._session.console.warn(
                f"gap: {self.request['id'][:8]}/{self.request['task']} has no {self.request['type']} from before "
                f"{timestamp(frame.times[0][1])}, because its older files were rotated out"
            )
            return
        self.log.is_idle = not frame.data
        self._warn_of_skipped_files(frame)
        known = self._known_bytes(frame)
        for (start, time_ns), (end, _) in pairwise((*(frame.times or [(0, 0)]), (len(frame.data), 0))):
            begin, self._time_ns = max(start, known), time_ns or self._time_ns
            if begin < end and not 0 < self._time_ns < self.request.get("since_ns", 0):
                if self._timestamps:
                    stamp = paint(timestamp(self._time_ns), "yellow", self._is_marked)
                    self._lines.prefix = f"{stamp} ".encode() + self._label
                self._written_s = self._heard_s
                self.log.add(self._time_ns, self._lines.feed(frame.data[begin:end]), self._heard_s)

    def _warn_of_skipped_files(self, frame: FileFrame) -> None:
        """A task may rotate its files faster than they are read."""
        if not frame.file or self._place is None:
            return
        # a resumed stream begins in the last file that was read, unless that is gone
        expected = self._place[0] if self._is_resuming else self._place[0] + 1
        self._is_resuming = False
        if _file_number(frame) > expected:
            self._session.console.warn(
                f"gap: {self.request['id'][:8]}/{self.request['task']} has lost {self.request['type']} after "
                f"{timestamp(self._time_ns)}, because its files were rotated out before they were read"
            )

    def _known_bytes(self, frame: FileFrame) -> int:
        """How much of a frame was read before a pause. Notes the new place."""
        if not frame.file:
            return 0
        before, place = self._place, (_file_number(frame), frame.offset)
        self._place = max(place, before or place)
        if before is None or before[0] < place[0]:
            return 0
        return len(frame.data) - (frame.offset - before[1] if place > before else 0)

    def end(self) -> None:
        """Close the stream, and show its last line even if that is not complete. Idempotent."""
        if not self.log.has_ended:
            last_ns = self.log.waiting[-1][0] if self.log.waiting else self._time_ns
            self.log.add(last_ns, self._lines.end(), time.monotonic())
            self.log.has_ended = True
            self.pause()


def _file_number(frame: FileFrame) -> int:
    return int(frame.file.rpartition(".")[2])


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

    Raises: the error of a stream, unless `on_error` takes it, which must end or pause the output.
    """
    while outputs and (until_s is None or time.monotonic() < until_s):
        came = False
        for output in outputs:
            try:
                came |= output.read()
            except EncampError as error:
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
