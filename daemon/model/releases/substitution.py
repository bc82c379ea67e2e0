"""Compose's syntax for variables, such as `${NAME:-default}`, and for command lines. Pure."""

import re
import shlex
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from daemon.model.errors import InvalidInput

#: of a value after substitution, since variables can double each other.
TEXT_MAX = 1024 * 1024
_DEPTH_MAX = 16
_NEXT = re.compile(r"\$(?:(\$)|([A-Za-z_]\w*)|\{)", re.ASCII)
_BRACED = re.compile(r"([A-Za-z_]\w*)(?:(:?[-+?])(.*))?", re.ASCII | re.DOTALL)
_BRACE = re.compile(r"[{}]")
_QUOTED = re.compile(r"""'[^']*+'|"((?:\\.|[^"\\])*+)("?)|(\\.)""", re.DOTALL)
_ESCAPES = {"n": "\n", "t": "\t"}


class Malformed(InvalidInput):
    """A `${...}` that is no variable."""


class Reference(NamedTuple):
    """`other`: what follows the operator. `text`: all of it, as it is written."""

    name: str
    operator: str
    other: str
    text: str


def escaped(text: str) -> str:
    """The form in which a text has no references."""
    return text.replace("$", "$$")


def pieces(text: str) -> list[str | Reference]:
    """Its references, with a plain text before, between and after them. Raises: Malformed."""
    found: list[str | Reference] = []
    plain, at = "", 0
    while sign := _NEXT.search(text, at):
        plain, at = plain + text[at : sign.start()], sign.end()
        if sign[1]:
            plain += "$"
            continue
        name, operator, other = sign[2], "", ""
        if not name:
            end = _closing(text, at)
            if end < 0 or (braced := _BRACED.fullmatch(text, at, end)) is None:
                raise Malformed("this ${...} is not a variable")
            (name, operator, other), at = braced.groups(""), end + 1
        found += [plain, Reference(name, operator, other, text[sign.start() : at])]
        plain = ""
    return [*found, plain + text[at:]]


def _closing(text: str, at: int) -> int:
    depth = 1
    for brace in _BRACE.finditer(text, at):
        depth += 1 if brace[0] == "{" else -1
        if not depth:
            return brace.start()
    return -1


def names_in(text: str, depth: int = 0) -> list[str]:
    """The variables on which a text depends, also in its defaults."""
    names = []
    with suppress(Malformed):
        for piece in pieces(text) if depth <= _DEPTH_MAX and "$" in text else ():
            if isinstance(piece, Reference):
                names += [piece.name, *names_in(piece.other, depth + 1)]
    return list(dict.fromkeys(names))


def substituted(
    text: str,
    value_of: Callable[[str], str | None],
    note_unset: Callable[[Reference], None],
    depth: int = 0,
) -> str:
    """A reference with neither a value nor a default is noted, and counts as empty. Raises: InvalidInput."""

    def of(reference: Reference) -> str:
        value, operator = value_of(reference.name), reference.operator
        is_set = bool(value) if operator.startswith(":") else value is not None
        if operator.endswith("+"):
            return substituted(reference.other, value_of, note_unset, depth + 1) if is_set else ""
        if is_set:
            return value or ""
        if operator.endswith("-"):
            return substituted(reference.other, value_of, note_unset, depth + 1)
        note_unset(reference)
        return ""

    *inner, last = pieces(text)
    result = ""
    for piece in inner:
        if len(result) > TEXT_MAX or depth > _DEPTH_MAX:
            break
        result += piece if isinstance(piece, str) else of(piece)
    if len(result) > TEXT_MAX or (inner and depth > _DEPTH_MAX):
        raise InvalidInput("the variables of this value are too long, or nested too deep")
    return f"{result}{last}"


def split_words(line: str) -> list[str]:
    """Raises: InvalidInput."""
    try:
        return shlex.split(_QUOTED.sub(_without_escapes, line))
    except ValueError as failure:
        raise InvalidInput(f"this command cannot be split into words: {str(failure).lower()}") from None


def _without_escapes(found: re.Match[str]) -> str:
    """Unlike a shell, Compose drops every backslash outside of single quotes, and knows `\\n` and `\\t`."""
    quoted, closing, bare = found.groups()
    if not (closing or bare):
        return found[0]
    return shlex.quote(re.sub(r"(?s)\\(.)", lambda each: _ESCAPES.get(each[1], each[1]), bare or quoted))
