"""Regular expressions as Go has them: the same library, and its way to replace."""

import re
from functools import lru_cache
from typing import Any

import re2

_GROUP = re.compile(r"\$(?:(?P<dollar>\$)|(?P<plain>\w+)|\{(?P<braced>\w+)\})")


@lru_cache(200)
def compiled(pattern: str) -> Any:
    """Raises: ValueError."""
    options = re2.Options()
    options.log_errors = False
    try:
        return re2.compile(pattern, options)
    except re2.error as error:
        said = error.args[0] if error.args else ""
        why = said.decode(errors="replace") if isinstance(said, bytes) else str(said)
        raise ValueError(f"{pattern!r} is no regular expression here: {why}") from None


def matches(pattern: str, text: str) -> list[Any]:
    """All matches from left to right. An empty one never stands right behind another."""
    found: list[Any] = []
    for each in compiled(pattern).finditer(text):
        if not found or each.end() > each.start() or each.start() > found[-1].end():
            found.append(each)
    return found


def replace(pattern: str, new: str, text: str, *, literal: bool = False) -> str:
    """Replace all matches. In `new`, `$1` and `${name}` stand for groups; a group that does not exist is empty."""
    pieces, end = [], 0
    for each in matches(pattern, text):
        pieces += [text[end : each.start()], new if literal else expand(new, each)]
        end = each.end()
    return "".join([*pieces, text[end:]])


def expand(new: str, match: Any) -> str:
    """What replaces one match."""

    def group(found: re.Match[str]) -> str:
        if found["dollar"]:
            return "$"
        name = found["plain"] or found["braced"]
        if name.isdecimal():
            return (match.group(int(name)) or "") if int(name) <= match.re.groups else ""
        return (match.group(name) or "") if name in match.re.groupindex else ""

    return _GROUP.sub(group, new)
