"""Handles typographic characters that word processors, chats and web pages put in place of plain ones. Pure."""

import re

from daemon.jobspec.diagnostics import Diagnostic, warning
from daemon.jobspec.hcl.scan import skip
from daemon.jobspec.source import Source

#: non-breaking spaces and spaces of another width: they look like plain ones.
_SPACES = "\u00a0\u2007\u202f\u2009\u200a\u2002\u2003\u3000"
_QUOTES = "\u201c\u201d\u201e\u201f\u00ab\u00bb\u2018\u2019\u201a"
_ANY = re.compile(f"[{_SPACES}]")
#: such a space, or the beginning of a comment, a string or a heredoc, which must not change.
_NEXT = re.compile(rf'[{_SPACES}]|#[^\n]*|//[^\n]*|/\*|"(?:[^"\\\n]|\\.)*"|<<')


def with_plain_spaces(source: Source) -> list[Diagnostic]:
    """Replace these spaces in a source. Returns a warning about the first one, if there was any."""
    text, first = plain_spaces(source.text)
    if first < 0:
        return []
    code = f"U+{ord(source.text[first]):04X}"
    what = f"a special space character ({code}), often copied from a web page or a chat, is read as a plain space"
    source.text = text
    return [warning(what, source.range(first, first + 1))]


def plain_spaces(text: str) -> tuple[str, int]:
    """The text with these spaces replaced by plain ones, and the offset of the first replacement; -1: there was none.

    Comments, strings and heredocs do not change.
    """
    if _ANY.search(text) is None:
        return text, -1
    parts: list[str] = []
    done = at = 0
    first = -1
    while (found := _NEXT.search(text, at)) is not None:
        at = found.end()
        if found.group() in _SPACES:
            parts += (text[done : found.start()], " ")
            done, first = at, found.start() if first < 0 else first
        elif found.group() in ("/*", "<<"):
            at, problem = skip(text, found.group(), found.start(), at)
            if problem:
                break  # it is never closed; the grammar has a better error for that
    return "".join((*parts, text[done:])), first


def named(character: str) -> str:
    """An explanation for a character that was probably copied from elsewhere; "" for any other."""
    if character and character in _QUOTES:
        return (
            f"{character} is a typographic quotation mark, often from a word processor or a web page; "
            'strings are written with "'
        )
    return ""
