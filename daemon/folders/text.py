"""Turns the bytes of a user's file into text. Pure.

Theory: a byte-order mark says that a file is UTF-16, as PowerShell writes it. Every other file must be UTF-8. No other
encoding is guessed, because a wrong guess would change letters.
"""

from __future__ import annotations

import codecs


class NotText(ValueError):
    """Says why bytes are not text, and the remedy. `before`: the text before the first byte that cannot be read."""

    def __init__(self, cause: str, before: str) -> None:
        super().__init__(f"{cause}; save it as UTF-8")
        self.before = before


def read_text(data: bytes) -> str:
    """The text of a file, with "\\n" at the end of its lines. Raises: NotText."""
    try:
        text = _decoded(data, "strict")
    except UnicodeDecodeError as error:
        text = _decoded(error.object[: error.start], "strict")
        # a zero before this byte is the better explanation
        if "\0" not in text:
            raise NotText(_cause(error), text) from None
    if "\0" in text:
        cause = "the file has zero bytes, so it is binary, or UTF-32, or UTF-16 without a byte-order mark"
        raise NotText(cause, text.partition("\0")[0])
    return text


def legible_part(data: bytes) -> str:
    """The text without what `read_text` refuses. It is for searching a file, never for its values."""
    return _decoded(data, "ignore").replace("\0", "")


def lines(text: str) -> str:
    """The text with "\\n" at the end of its lines, whatever system it comes from."""
    return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text


def _decoded(data: bytes, errors: str) -> str:
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return lines(data.decode("utf-16" if is_utf16 else "utf-8-sig", errors))


def _cause(error: UnicodeDecodeError) -> str:
    if error.encoding != "utf-8":
        return "the file begins as UTF-16, but is cut off or binary"
    byte = error.object[error.start]
    return (
        f"byte 0x{byte:02x} is not UTF-8: the file is binary, or in an older code page, such as Windows-1252"
    )
