"""Functions for byte streams: the last lines, whole lines with a prefix, the escape of an interactive session. Pure."""

import re
from collections.abc import Iterator

from msgspec import Struct, field

#: a longer line is shown in pieces as it arrives, and only its beginning is compared with the pattern.
LINE_BYTES_MAX = 1024 * 1024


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


class Lines(Struct):
    """Splits a stream into lines, keeps those that match, and puts a prefix before each."""

    prefix: bytes = b""
    pattern: re.Pattern[bytes] | None = None
    #: a carriage return, with which a progress bar draws itself again, ends a line too.
    ends_at_return: bool = False
    _rest: bytearray = field(default_factory=bytearray)
    #: the current line has had such a carriage return.
    _is_redrawn: bool = False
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
        if self.ends_at_return:
            # the last byte may be the beginning of CRLF
            cut = max(cut, self._rest.rfind(b"\r", 0, -1) + 1)
        whole = bytes(self._rest[:cut])
        del self._rest[:cut]
        shown += self._shown(whole)
        if len(self._rest) >= LINE_BYTES_MAX:
            piece = self._shown(self._take())
            self._long = bool(piece)
            shown += piece[:-1]
        return shown

    def progress(self) -> bytes:
        """The latest state of a progress bar, which nothing has ended yet. Other parts of lines go on waiting."""
        is_bar = self._is_redrawn or (self.ends_at_return and self._rest.endswith(b"\r"))
        if not (is_bar and self._rest):
            return b""
        return self._shown(self._take() + b"\r")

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
        if self.ends_at_return and (self._is_redrawn or b"\r" in whole):
            lines = list(self._states(lines, is_open=not whole.endswith(b"\n")))
        kept = [line for line in lines if self.pattern is None or self.pattern.search(line)]
        return b"".join(self.prefix + line + b"\n" for line in kept)

    def _states(self, lines: list[bytes], *, is_open: bool) -> Iterator[bytes]:
        """The lines, with those of a progress bar split into its states. `is_open`: the last one has not ended."""
        for number, line in enumerate(lines, 1):
            is_unfinished = is_open and number == len(lines)
            # a return just before the line feed is only a Windows line end
            text = line if is_unfinished else line[:-1]
            if self._is_redrawn or b"\r" in text:
                yield from filter(None, line.split(b"\r"))
                self._is_redrawn = is_unfinished
            else:
                yield line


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
