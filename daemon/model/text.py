"""Reads text files as people save them: one reader for job, variable, key and configuration files. Pure.

Theory: editors and shells save the same text in several ways: with a byte-order mark, in UTF-16 (PowerShell), with
carriage returns (Windows). All of these can be recognised from the bytes. A legacy code page cannot. So such a file is
refused, with a message that names the cause: a guess could change letters.
"""

import codecs

from daemon.model.errors import InvalidInput

#: longer marks first: the mark of UTF-32 begins with that of UTF-16.
_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)


class NotText(InvalidInput):
    """Bytes that are not text. `before`: the text before the first byte that cannot be read."""

    def __init__(self, message: str, before: str) -> None:
        super().__init__(message)
        self.before = before


def read_text(data: bytes) -> str:
    """The text that was saved, its lines ended by "\\n".

    Raises: NotText, naming the cause.
    """
    mark, encoding = next(((mark, name) for mark, name in _MARKS if data.startswith(mark)), (b"", ""))
    encoding = encoding or _without_mark(data)
    try:
        text = data[len(mark) :].decode(encoding)
    except UnicodeDecodeError as error:
        before = data[len(mark) : len(mark) + error.start].decode(encoding, "replace")
        raise NotText(_why(data, len(mark) + error.start, encoding), lines(before)) from None
    return lines(text)


def lines(text: str) -> str:
    """The text with "\\n" at the end of its lines, whatever system it comes from."""
    return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text


def _without_mark(data: bytes) -> str:
    """Recognise UTF-16 without a byte-order mark by its zeros: for simple letters, every other byte is zero."""
    head = data[:64]
    if len(head) >= 4 and len(data) % 2 == 0:
        even, odd = head[::2].count(0), head[1::2].count(0)
        if odd * 4 >= len(head) and not even:
            return "utf-16-le"
        if even * 4 >= len(head) and not odd:
            return "utf-16-be"
    return "utf-8"


def _why(data: bytes, place: int, encoding: str) -> str:
    byte = data[place]
    if encoding != "utf-8":
        return f"this is not text: it begins as {encoding.upper()} and cannot be read as such"
    if byte in (0xFE, 0xFF) or any(control in data for control in (b"\0", b"\1", b"\2")):
        return f"this is not text: byte 0x{byte:02x} is not UTF-8"
    return (
        f"byte 0x{byte:02x} is not UTF-8: the file was saved in an older code page, such as Windows-1252; "
        "save it as UTF-8"
    )
