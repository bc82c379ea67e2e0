"""Parses HCL2 with python-hcl2's grammar, with its cache file in a folder that the user can write.

Theory: building the LALR tables takes over a second. Lark stores them in a cache file, which python-hcl2 puts next to
its own code. That folder may be read-only, so we use the user's cache folder instead. The file is a pickle that lark
itself reads. So it is used only from a folder that no other user can write. If there is no such folder, the tables are
built once in each process.

Source: python-hcl2 8.4.0, `hcl2/parser.py` (PARSER_FILE) and `hcl2/api.py`.
"""

import os
import re
import stat
import sys
import threading
from typing import Any
lazy from pathlib import Path

lazy import hcl2
lazy import hcl2.parser
lazy import hcl2.version
lazy import lark
lazy from hcl2.api import parses_to_tree
lazy from lark import LarkError, UnexpectedInput

from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, DiagnosticKind, error
from daemon.jobspec.hcl.scan import DEPTH_MAX, scan
from daemon.jobspec.hcl.typing_marks import named
from daemon.jobspec.source import Source


class SyntaxFault(DiagnosticError):
    """The text does not follow HCL2's grammar. It may be in another dialect."""


_lock = threading.Lock()
_prepared = False


def cache_file() -> str:
    """Path of the grammar's cache file, or "" when there is no safe place for one."""
    base = os.environ.get("XDG_CACHE_HOME") or ""
    home = os.environ.get("HOME") or ""
    root = Path(base) if base.startswith("/") else Path(home) / ".cache" if home.startswith("/") else None
    if root is None:
        return ""
    folder = root / "encamp"
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        status = folder.stat()
    except OSError:
        return ""
    if status.st_uid != os.geteuid() or status.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
        return ""
    if not os.access(folder, os.W_OK):
        return ""
    name = f"hcl2-{hcl2.version.__version__}-lark-{lark.__version__}-{sys.implementation.cache_tag}.bin"
    return str(folder / name)


def _tree(text: str) -> Any:
    global _prepared
    with _lock:
        if not _prepared:
            # an empty name means that there is no cache.
            vars(hcl2.parser)["PARSER_FILE"] = cache_file()
            _prepared = True
        return parses_to_tree(text)


def parse_tree(source: Source, text: str, shift: int = 0) -> Any:
    """Lark's tree of `text`. Offset n in `text` is offset n + shift in the source.

    Raises: SyntaxFault with one error.
    """
    found = scan(text)
    if found.problem == "deep":
        place = source.range(found.offset + shift, found.offset + shift + 1)
        raise SyntaxFault(error(f"nested more than {DEPTH_MAX} deep", place))
    try:
        return _tree(text)
    except UnexpectedInput as failure:
        at = getattr(failure, "pos_in_stream", None)
        token = getattr(failure, "token", None)
        if at is None or (token is not None and token.type == "$END"):
            at = len(text)
        raise SyntaxFault(_explain(source, text, at, shift)) from None
    except (LarkError, RecursionError) as failure:
        raise SyntaxFault(error("cannot be read", source.range(shift, shift + 1))) from failure


_OPEN = {
    "open": "this {what} is never closed",
    "string": "this string has no closing quote on its line",
    "comment": "this comment is never closed",
    "heredoc": 'this heredoc has no line that consists of "{what}" alone',
}
_ADVICE = {
    "open": "add the missing closing bracket",
    "string": 'close it with ", or use a heredoc (<<EOT) for text of several lines',
    "comment": "close it with */",
    "heredoc": "the closing marker must be on a line of its own, with nothing after it",
}


def _explain(source: Source, text: str, at: int, shift: int) -> Diagnostic:
    found = scan(text)
    problem = found.problem
    if cause := _from_elsewhere(source, (found.offset if problem == "string" else at) + shift):
        return cause
    if problem in _OPEN and (found.offset <= at or at >= len(text)):
        place = source.range(found.offset + shift, found.offset + shift + 1)
        return error(_OPEN[problem].format(what=found.what), place, suggestion=_ADVICE[problem])
    if at >= len(text.rstrip()):
        end = len(text.rstrip()) + shift
        return error("unexpected end of file", source.range(max(0, end - 1), end))
    unfinished = _unfinished_line(text, at)
    if unfinished is not None:
        start, end = unfinished
        advice = "an attribute is written name = value, a block name { ... }"
        place = source.range(start + shift, end + shift)
        return error(
            "this line is neither an attribute nor the beginning of a block", place, suggestion=advice
        )
    mark = named(text[at : at + 1])
    if mark:
        return error(mark, source.range(at + shift, at + shift + 1))
    word = re.compile(r"[\w.-]+|\s*\n|.", re.DOTALL).match(text, at)
    seen = word.group() if word else ""
    place = source.range(at + shift, at + shift + max(1, len(seen.strip())))
    before = text[:at].rstrip(" \t")
    if not seen.strip():
        return error("the line ends too early: a value or a closing bracket is missing", place)
    if _SHELL.search(source.text[: at + shift]) and seen[:1] in _SHELL_SIGNS:
        return error(
            f"unexpected {seen.strip()!r} in a reference",
            place,
            suggestion=_SHELL_ADVICE,
            kind=DiagnosticKind.SHELL_SYNTAX,
        )
    if _lacks_comma(text, at, before, seen):
        return error("a comma is missing before this", place, suggestion="items are separated by commas")
    return error(f"unexpected {seen.strip()!r}", place, suggestion=_hint(before, seen))


#: the beginning of shell syntax such as `${NAME:-default}` or `${NAME#prefix}`.
_SHELL = re.compile(r"(?<!\$)\$\{[A-Za-z_][A-Za-z0-9_]*\Z")
_SHELL_SIGNS = (":", "#", "%", "/", "^", ",", "-", "=", "?", "+", "@")
#: shell syntax that HCL takes for a comment or an operator, so that the error comes elsewhere: `${1##*/}`.
_SHELL_ONLY = re.compile(r"(?<!\$)\$\{(?:[#@*?]|\w+(?:#|//|/\*|:[-=?+\d]|%%|%[.*/]|\^|,,?\}|\[@\]))")
_SHELL_ADVICE = "to pass ${...} to the task's shell, write $${...}"


def _shell_syntax(source: Source, at: int) -> Diagnostic | None:
    """The error for a `${...}` of the shell in the line of an offset; None: the line has none."""
    start, end = source.text.rfind("\n", 0, at) + 1, source.text.find("\n", at)
    found = _SHELL_ONLY.search(source.text, start, end if end >= 0 else len(source.text))
    if found is None:
        return None
    return error(
        "this is the shell's syntax, not HCL's",
        source.range(*found.span()),
        suggestion=_SHELL_ADVICE,
        kind=DiagnosticKind.SHELL_SYNTAX,
    )


def _from_elsewhere(source: Source, at: int) -> Diagnostic | None:
    """The error for text of another language at an offset."""
    if source.text.startswith("```", at):
        advice = "remove the lines that begin with ```"
        return error(
            "``` marks code in Markdown, and does not belong in a job file",
            source.range(at, at + 3),
            suggestion=advice,
        )
    if source.text.startswith("{", at) and _COMMENTS.fullmatch(source.text, 0, at):
        return error("JSON has no comments", source.range(0, 1), suggestion="remove everything before the {")
    return _shell_syntax(source, at)


_COMMENTS = re.compile(r"(?:\s*+(?:#|//)[^\n]*+)++\s*+")


def _lacks_comma(text: str, at: int, before: str, seen: str) -> bool:
    """Whether an item of a list or an object directly follows another item."""
    opened = scan(text[:at])
    is_item = opened.problem == "open" and opened.what in "[({"
    if is_item and opened.what == "(":
        is_item = bool(re.search(r"\w\Z", text[: opened.offset]))
    if is_item and opened.what == "{":
        # an object is a value here, a block is not
        is_item = bool(re.search(r"[=\[,(:]\s*\Z", text[: opened.offset]))
    return is_item and bool(re.search(r"[\w\"\])}]\Z", before) and re.match(r"[\w\"\[{]", seen))


_HEADLESS = re.compile(r'[ \t]*((?!})[\w-]+(?:[ \t]+(?:"[^"\n]*"|[\w-]+))*)[ \t]*\Z')


def _unfinished_line(text: str, at: int) -> tuple[int, int] | None:
    """The place of the line before the error if it has only words: `type "batch"`."""
    before = text[:at].rstrip()
    if "\n" not in text[len(before) : at]:
        return None
    start = before.rfind("\n") + 1
    found = _HEADLESS.match(before[start:])
    return (start + found.start(1), start + found.end(1)) if found else None


def _hint(before: str, seen: str) -> str:
    if seen.startswith("."):
        return "a number must begin with a digit"
    if seen in ("'", "`"):
        return 'strings are written with "'
    if before.endswith("=") and seen == "=":
        return "an attribute is set with one ="
    line = before.rsplit("\n", 1)[-1]
    if re.fullmatch(r"\s*[\w-]+", line) and re.match(r'["\w\[]', seen):
        return "an attribute is written name = value, a block name { ... }"
    if seen == "," and not line.strip().startswith(("[", "{")):
        return "put each attribute of a block on its own line, without a comma"
    return ""
