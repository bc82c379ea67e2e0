"""Reads several log streams at the same time over one connection, and prints each in its own way.

Theory: frames of all streams arrive on one socket. Each turn takes a limited number of frames from each stream, so that
a task that writes without pause does not block the others. A followed tail first collects what is already written,
until its window is full or nothing has arrived for QUIET_S. Then it shows the last lines, and continues live.
"""

import time
from collections.abc import Callable
from typing import Any

from msgspec import Struct, field

from daemon.api.operation import Operation
from daemon.cli.connection.node_stream import NodeStream
from daemon.cli.connection.session import Session
from daemon.cli.terminal.tail import WINDOW_BYTES, enough_lines, last_lines

BURST = 16
QUIET_S = 0.3
WINDOW_BYTES_MAX = 64 * 1024 * 1024


class Source(Struct):
    """One stream. `show` gets its bytes; `finish` is called at its end."""

    stream: NodeStream
    show: Callable[[bytes], None]
    finish: Callable[[], None] = lambda: None
    #: when following a tail: lines of history to show first.
    tail: int | None = None
    window: int = WINDOW_BYTES
    _history: bytearray = field(default_factory=bytearray)
    _heard_s: float = field(default_factory=time.monotonic)

    def take(self) -> tuple[bool, bool]:
        """Show the data that has arrived, up to a limit.

        Returns (whether data arrived, whether the stream is still open).
        """
        came = False
        for _ in range(BURST):
            try:
                data = self.stream.recv(0)
            except TimeoutError:
                break
            if data is None:
                self._release()
                self.finish()
                return True, False
            came = True
            self._feed(data)
        if self.tail is not None and not came and time.monotonic() - self._heard_s > QUIET_S:
            self._release()
        return came, True

    def _feed(self, data: bytes) -> None:
        if self.tail is None:
            self.show(data)
            return
        self._heard_s = time.monotonic()
        self._history += data
        if len(self._history) >= self.window:
            self._release()

    def _release(self) -> None:
        if self.tail is not None:
            data = last_lines(bytes(self._history), self.tail)
            self._history.clear()
            self.tail = None
            if data:
                self.show(data)


def pump(sources: list[Source], until_s: float | None = None) -> None:
    """Print all sources until they have ended, or until a monotonic time. Removes ended sources from the list."""
    while sources and (until_s is None or time.monotonic() < until_s):
        came = False
        for source in list(sources):
            try:
                something, is_open = source.take()
            except BaseException:
                sources.remove(source)
                raise
            came = came or something
            if not is_open:
                sources.remove(source)
                source.stream.__exit__(None, None, None)
        if sources and not came:
            sources[0].stream.poll(QUIET_S)


def read_all(session: Session, method: Operation[Any, Any], **fields: Any) -> bytes:
    """All data of a stream; only for requests with a limited answer."""
    with NodeStream(session, method, **fields) as stream:
        return b"".join(iter(stream.recv, None))


def read_tail(session: Session, method: Operation[Any, Any], lines: int, **fields: Any) -> bytes:
    """The last lines of a log or file. Reads a growing part of its end, so that it fetches little more than needed."""
    window = WINDOW_BYTES
    while True:
        data = read_all(session, method, offset=window, origin="end", follow=False, **fields)
        if enough_lines(data, lines, window) or window >= WINDOW_BYTES_MAX:
            return last_lines(data, lines)
        window *= 4


def open_source(
    session: Session,
    method: Operation[Any, Any],
    show: Callable[[bytes], None],
    lines: int | None,
    count_bytes: int | None,
    **fields: Any,
) -> Source:
    """A log or file from its start, or from its last lines or bytes. `pump` closes it at its end."""
    window = count_bytes if lines is None else max(WINDOW_BYTES, lines * 1024)
    place = {} if window is None else {"offset": window, "origin": "end"}
    return Source(NodeStream(session, method, **fields, **place), show, tail=lines, window=window or 0)
