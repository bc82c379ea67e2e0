"""Functions for byte streams: the last lines, whole lines with a prefix, the escape of an interactive session. Pure."""

from __future__ import annotations

import re

from msgspec import Struct, field

#: a longer line is shown in pieces as it arrives, and only its beginning is compared with the pattern.
LINE_BYTES_MAX = 1024 * 1024
#: bytes to fetch first when looking for the last lines; four times as many in each further attempt.
WINDOW_BYTES = 64 * 1024


def last_lines(data: bytes, count: int) -> bytes:
    """The last `count` lines; text after the last newline also counts as a line."""
    if count <= 0:
        return b""
    at = len(data) - 1 if data.endswith(b"\n") else len(data)
    for _ in range(count):
        at = data.rfind(b"\n", 0, at)
        if at < 0:
            return data
    return data[at + 1 :]


def enough_lines(data: bytes, count: int, window: int) -> bool:
    """Whether the last `window` bytes of a text contain its last `count` lines, or the whole text."""
    return len(data) < window or data.count(b"\n", 0, len(data) - 1) >= count


class Lines(Struct):
    """Splits a stream into lines, keeps those that match, and puts a prefix before each."""

    prefix: bytes = b""
    pattern: re.Pattern[bytes] | None = None
    _rest: bytearray = field(default_factory=bytearray)
    #: whether the long line that is being shown in pieces matches; None: no such line.
    _long: bool | None = None

    def feed(self, data: bytes) -> bytes:
        """Add data; return the complete lines that match."""
        shown = b""
        if self._long is not None:
            end = data.find(b"\n") + 1
            shown = (data[:end] if end else data) if self._long else b""
            if not end:
                return shown
            self._long, data = None, data[end:]
        self._rest += data
        cut = self._rest.rfind(b"\n") + 1
        whole = bytes(self._rest[:cut])
        del self._rest[:cut]
        shown += self._shown(whole)
        if len(self._rest) >= LINE_BYTES_MAX:
            piece = self._shown(self._take())
            self._long = bool(piece)
            shown += piece[:-1]
        return shown

    def end(self) -> bytes:
        """The remaining text at the end of the stream."""
        return b"\n" if self._long else self._shown(self._take())

    def _take(self) -> bytes:
        rest = bytes(self._rest)
        self._rest.clear()
        return rest

    def _shown(self, whole: bytes) -> bytes:
        lines = whole.split(b"\n")
        if not lines[-1]:
            lines.pop()
        kept = [line for line in lines if self.pattern is None or self.pattern.search(line)]
        return b"".join(self.prefix + line + b"\n" for line in kept)


class Escape(Struct):
    """Detects `~.` at the beginning of a line in the user's input, which ends a session that hangs."""

    char: bytes
    _line_start: bool = True
    _pending: bool = False

    def feed(self, data: bytes) -> tuple[bytes, bool]:
        """(bytes to send, whether to end the session)."""
        if not self.char:
            return data, False
        sent = bytearray()
        for at in range(len(data)):
            byte = data[at : at + 1]
            if self._pending:
                self._pending = False
                if byte == b".":
                    return bytes(sent), True
                if byte != self.char:
                    sent += self.char
            elif self._line_start and byte == self.char:
                self._pending = True
                continue
            sent += byte
            self._line_start = byte in (b"\r", b"\n")
        return bytes(sent), False
