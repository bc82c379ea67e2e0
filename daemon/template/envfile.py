"""Reads `NAME=value` lines, which a template with `env = true` makes."""

import re

from daemon.template.faults import TemplateFault

_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_./]*")
_ESCAPE = re.compile(r"((?:\\u[0-9a-fA-F]{4})+)|\\(.?)")
_PLAIN = {"n": "\n", "t": "\t", "b": "\b", "f": "\f", "r": "\r", '"': '"', "\\": "\\", "/": "/"}
_PIECE = re.compile(
    r"""(?P<double>"(?:[^"\\]|\\.)*")|(?P<single>'[^']*')|(?P<comment>\#.*)|(?P<plain>[^"'\#]+)|(?P<open>.)"""
)


def parse(text: str) -> dict[str, str]:
    """The variables; of a name that comes twice, the last. Raises: TemplateFault."""
    found, at = dict[str, str](), 0
    for line in text.split("\n"):
        stripped = line.strip()
        if stripped and not stripped.startswith("#"):
            name, value = _line(stripped, at)
            found[name] = value
        at += len(line) + 1
    return found


def _fail(message: str, at: int) -> TemplateFault:
    return TemplateFault("env-file", message, at)


def _line(line: str, at: int) -> tuple[str, str]:
    exported = re.match(r"export\s+(?=[^=\s])", line)
    name, equals, value = line[exported.end() if exported else 0 :].partition("=")
    name = name.strip()
    if not equals:
        raise _fail("a line must be NAME=value: a value with line breaks needs toJSON", at)
    if not _NAME.fullmatch(name):
        raise _fail(
            "the name before = may only have letters, digits, _ . and /, and cannot start with a digit", at
        )
    pieces: list[re.Match[str]] = []
    for piece in _PIECE.finditer(value.strip()):
        if piece["comment"] is not None:
            break
        if piece["open"] is not None:
            raise _fail(f"a quote in the value of {name} is not closed: use toJSON", at)
        if re.search(r"[\x00-\x1f\x7f]", piece[0]):
            raise _fail(f"the value of {name} contains a tab or another control character: use toJSON", at)
        pieces.append(piece)
    texts = [_unquoted(piece, name, at) for piece in pieces]
    if pieces and pieces[-1]["plain"] is not None:
        texts[-1] = texts[-1].rstrip()
    if "\0" in (text := "".join(texts)):
        raise _fail(
            f"the value of {name} contains a NUL character, which is not allowed in an environment variable",
            at,
        )
    return name, text


def _unquoted(piece: re.Match[str], name: str, at: int) -> str:
    if piece["plain"] is not None:
        return piece[0]
    if piece["single"] is not None:
        return piece[0][1:-1]

    def escape(found: re.Match[str]) -> str:
        if found[1]:
            try:
                # as in JSON, these are UTF-16 code units
                return bytes.fromhex(found[1].replace("\\u", "")).decode("utf-16-be")
            except UnicodeDecodeError:
                raise _fail(f"the value of {name} has half of a surrogate pair in a \\u escape", at) from None
        if found[2] not in _PLAIN:
            raise _fail("a backslash between double quotes must be doubled: use toJSON", at)
        return _PLAIN[found[2]]

    return _ESCAPE.sub(escape, piece[0][1:-1])
