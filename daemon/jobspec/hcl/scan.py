"""A simple scanner for HCL: finds where brackets, strings, comments and heredocs begin and end. Pure.

Theory: it answers three questions that the grammar cannot answer. How deep is the nesting? A limit protects against
endless recursion. Which bracket was never closed? A parser only knows that the file ended. Where is the `}` that ends
an interpolation in a heredoc? It uses an explicit stack, so the depth costs no recursion.
"""

import re
from collections.abc import Iterator

from msgspec import Struct

#: far more than any real file needs, and far below Python's recursion limit.
DEPTH_MAX = 80

_PAIRS = {"{": "}", "[": "]", "(": ")"}
HEREDOC = re.compile(r"<<-?([A-Za-z_][\w.-]*)[ \t]*\r?\n")
_INTEREST = re.compile(r'["{}\[\]()#]|//|/\*|<<|\Z')
_STRING = re.compile(r'\\.|\$\$\{|%%\{|\$\{|%\{|"|\n|\Z', re.DOTALL)


class ScanResult(Struct, frozen=True):
    """The result: the place and kind of the first problem, or the end of the scan."""

    #: "ok", "deep", "open" (a bracket that is never closed), "string", "comment", "heredoc" (never closed).
    problem: str
    #: offset of the problem; for "ok", the offset after the bracket that ended the scan.
    offset: int
    #: the bracket or the heredoc marker of the problem.
    what: str = ""


def scan(text: str, at: int = 0, *, until_close: bool = False) -> ScanResult:
    """Scan from `at` to the end, or to the `}` that closes a bracket opened before `at`.

    A closing bracket without an opening one is not reported: the grammar has a better error for it.
    """
    stack: list[tuple[str, int]] = [("}", at)] if until_close else []
    while True:
        if stack and stack[-1][0] == '"':
            at, problem = _in_string(text, at, stack)
            if problem:
                return problem
        else:
            found = _INTEREST.search(text, at)
            assert found is not None
            mark, at = found.group(), found.end()
            if not mark:
                if stack:
                    close, start = stack[-1]
                    return ScanResult("open", start, {"}": "{", "]": "[", ")": "("}[close])
                return ScanResult("ok", len(text))
            if mark in "}])":
                if stack and stack[-1][0] == mark:
                    stack.pop()
                    if until_close and not stack:
                        return ScanResult("ok", at)
                continue
            if mark in _PAIRS:
                stack.append((_PAIRS[mark], at - 1))
            elif mark == '"':
                stack.append(('"', at - 1))
            else:
                at, problem = skip(text, mark, found.start(), at)
                if problem:
                    return problem
        if len(stack) > DEPTH_MAX:
            return ScanResult("deep", stack[-1][1])


def _in_string(text: str, at: int, stack: list[tuple[str, int]]) -> tuple[int, ScanResult | None]:
    found = _STRING.search(text, at)
    assert found is not None
    mark, at = found.group(), found.end()
    if mark == '"':
        stack.pop()
    elif mark in ("${", "%{"):
        stack.append(("}", at - 2))
    elif not mark or mark == "\n":
        return at, ScanResult("string", stack[-1][1])
    return at, None


def skip(text: str, mark: str, start: int, at: int) -> tuple[int, ScanResult | None]:
    """The end of the comment or heredoc whose mark is between `start` and `at`, or the problem that it has none."""
    if mark in ("#", "//"):
        end = text.find("\n", at)
        return (end if end >= 0 else len(text)), None
    if mark == "/*":
        end = text.find("*/", at)
        return (end + 2, None) if end >= 0 else (at, ScanResult("comment", start))
    marker = HEREDOC.match(text, start)
    if marker is None:
        return at, None
    closing = re.compile(rf"^[ \t]*{re.escape(marker.group(1))}[ \t]*\r?$", re.MULTILINE)
    end_found = closing.search(text, marker.end())
    if end_found is None:
        return at, ScanResult("heredoc", start, marker.group(1))
    return end_found.end(), None


def verbatim_spans(text: str) -> Iterator[tuple[int, int]]:
    """(start, end) of each string, comment and heredoc of a text for which `scan` has found no problem."""
    at = 0
    while (found := _INTEREST.search(text, at)) is not None and found.group():
        mark, at = found.group(), found.end()
        if mark == '"':
            stack = [(mark, at)]
            while stack:
                at, _ = _in_string(text, at, stack)
                if len(stack) > 1:
                    at = scan(text, at, until_close=True).offset
                    stack.pop()
        elif mark not in "{}[]()":
            at, _ = skip(text, mark, found.start(), at)
        else:
            continue
        yield found.start(), at
