"""Reads several logs at once, and prints their lines in the order in which they were written."""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from datetime import datetime
from itertools import groupby, pairwise
from typing import Any

from daemon.api.alloc_files import FS_LOGS, FileFrame
from daemon.cli.logpump import BURST, QUIET_S
from daemon.cli.node_stream import NodeStream
from daemon.cli.session import Session
from daemon.cli.tail import Lines, last_lines
from daemon.cli.timeline import DELAY_S, Log, due
from daemon.model.base import decode
from daemon.model.errors import EncampError

#: a followed log whose node has not answered for this long does not hold the others back.
_SILENT_S = 2.0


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
        **request: Any,
    ) -> None:
        """`label`: put before each line. `request`: fields of a LogsRequest."""
        self.write = write
        self.request = request
        self.log = Log(self)
        self._label = f"{label} ".encode() if label else b""
        self._lines = Lines(prefix=self._label, pattern=pattern)
        self._timestamps = timestamps
        self._time_ns = 0
        self._heard_s = time.monotonic()
        #: None until the first frame. A node of a released version sends plain bytes, and does not count lines.
        self._is_framed: bool | None = None
        self._history = bytearray() if request.get("lines") is not None else None
        if self._history is not None:
            request |= {"origin": "end", "offset": max(64 * 1024, request["lines"] * 1024)}
        self.stream = NodeStream(session, FS_LOGS, framed=True, timed=True, **request)

    def read(self) -> bool:
        """Take what has arrived, up to a limit. Returns whether anything has. Raises: EncampError."""
        for count in range(BURST):
            if self.log.has_ended or self.log.is_full:
                return count > 0
            try:
                data = self.stream.recv(0)
            except TimeoutError:
                silent_s = time.monotonic() - self._heard_s
                if self.request.get("follow") and silent_s > (_SILENT_S if self._is_framed else QUIET_S):
                    self.log.is_idle = True
                    if self._is_framed is False:
                        self._release()
                return count > 0
            self._heard_s = time.monotonic()
            if data is None:
                self.end()
            elif self._is_framed is None and not data:
                self._is_framed, self._history = True, None
            elif self._is_framed:
                self._take(decode(data, FileFrame))
            elif self._history is not None:
                self._is_framed = False
                self._history += data
                if len(self._history) >= self.request["offset"]:
                    self._release()
            else:
                self._is_framed = False
                self._take(FileFrame(data=data))
        return True

    def _release(self) -> None:
        if self._history is not None:
            data, self._history = last_lines(bytes(self._history), self.request["lines"]), None
            self._take(FileFrame(data=data))

    def _take(self, frame: FileFrame) -> None:
        self.log.is_idle = not frame.data
        for (begin, self._time_ns), (end, _) in pairwise((*(frame.times or [(0, 0)]), (len(frame.data), 0))):
            if begin < end and not 0 < self._time_ns < self.request.get("since_ns", 0):
                if self._timestamps:
                    self._lines.prefix = _stamp(self._time_ns) + self._label
                self.log.add(self._time_ns, self._lines.feed(frame.data[begin:end]), self._heard_s)

    def end(self) -> None:
        """Close the stream, and show its last line even if that is not complete. Idempotent."""
        if not self.log.has_ended:
            self._release()
            last_ns = self.log.waiting[-1][0] if self.log.waiting else self._time_ns
            self.log.add(last_ns, self._lines.end(), time.monotonic())
            self.log.has_ended = True
            self.stream.__exit__(None, None, None)


def _stamp(time_ns: int) -> bytes:
    if not time_ns:
        return b"- "
    when = datetime.fromtimestamp(time_ns // 1_000_000 / 1000).astimezone()
    return when.isoformat(timespec="milliseconds").replace("+00:00", "Z").encode() + b" "


def merge(
    outputs: list[Output],
    until_s: float | None = None,
    on_error: Callable[[Output, EncampError], None] | None = None,
) -> None:
    """Print until all have ended, or until a monotonic time. Removes the ended ones from the list.

    Raises: the error of a stream, unless `on_error` takes it.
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
                output.end()
        for output, pieces in groupby(
            due([each.log for each in outputs], time.monotonic()), lambda each: each[0]
        ):
            output.write(b"".join(lines for _, lines in pieces))
            came = True
        outputs[:] = [each for each in outputs if each.log.waiting or not each.log.has_ended]
        if outputs and not came:
            # all streams share one socket, so this ends when the others are due at the latest
            waiting = next(
                (each for each in outputs if not each.log.has_ended and not each.log.waiting), None
            )
            if waiting is not None:
                waiting.stream.poll(DELAY_S / 3)
            else:
                time.sleep(DELAY_S / 3)
