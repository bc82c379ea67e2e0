"""The lines of a task's output: which of them a search wants, and what of them is safe to show. Pure."""

import re
from collections.abc import Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Any

from daemon.model.base import Wire
from daemon.model.errors import InvalidInput
from daemon.model.patterns import compile_re2

TEXT_CHARACTERS_MAX = 1000
#: RE2 needs at most this many steps for each byte that it searches.
_PROGRAM_MAX = 5000
#: a colour; any other control sequence; a command such as that for the title; any other control character.
_CONTROLS = re.compile(
    r"(?P<colour>\x1b\[[0-9;:]{0,64}m)|\x1b\[[0-?]{0,64}[ -/]{0,4}[@-~]|\x1b\][^\x07\x1b\n]*(?:\x07|\x1b\\)"
    r"|[\x00-\x08\x0b-\x1f\x7f-\x9f]"
)
_RESET = "\x1b[0m"
#: a line's time and its bytes, without its end.
TimedLine = tuple[int, bytes]


def only_colours(lines: bytes) -> bytes:
    """A task's lines for a terminal: they keep their colours, which end with the line, and no other control."""
    text = _CONTROLS.sub(lambda control: control["colour"] or "", lines.decode(errors="replace"))
    *whole, rest = text.split("\n")
    ended = [line + _RESET if "\x1b" in line else line for line in whole]
    return "\n".join([*ended, rest]).encode()


def without_controls(lines: bytes) -> bytes:
    """The text that a person sees."""
    return _CONTROLS.sub("", lines.decode(errors="replace")).encode()


class LineFilter(Wire, frozen=True, kw_only=True):
    """Which lines are wanted. Colours do not count as text."""

    #: in any case, and as it stands or as a regular expression; "": every line.
    text: str = ""
    #: `text` is only a regular expression, and case matters.
    is_exact: bool = False
    #: the lines that do not match.
    invert: bool = False
    since_ns: int = 0
    #: the first time that is left out; 0: none is.
    until_ns: int = 0

    def is_after(self, time_ns: int) -> bool:
        """Whether the period has ended by then."""
        return 0 < self.until_ns <= time_ns


class Matcher:
    """A filter at work. Its time is linear in the bytes, whatever the expression."""

    def __init__(self, wanted: LineFilter) -> None:
        """Raises: InvalidInput."""
        self._wanted = wanted
        self._pattern = _compile(wanted) if wanted.text else None
        # these anchors mean something else in a block than in a line
        has_anchors = "\\A" in wanted.text or "\\z" in wanted.text
        self._skips_blocks = self._pattern is not None and not wanted.invert and not has_anchors

    def lines(self, block: bytes, times: Sequence[tuple[int, int]]) -> list[TimedLine]:
        """The wanted ones of whole lines. `times`: (position, time), from 0. Each state of a progress bar is a line."""
        if not block or times[-1][1] < self._wanted.since_ns or self._wanted.is_after(times[0][1]):
            return []
        if self._skips_blocks and not self._matches(block.replace(b"\r", b"\n")):
            return []
        lines: list[TimedLine] = []
        begin = 0
        for (_, time_ns), (next_write, _) in pairwise((*times, (len(block), 0))):
            if next_write <= begin:
                continue
            # a line has the time of its first byte
            end = block.find(b"\n", next_write - 1) + 1 or len(block)
            if time_ns >= self._wanted.since_ns and not self._wanted.is_after(time_ns):
                lines += [(time_ns, line) for line in _split(block[begin:end]) if self._is_wanted(line)]
            begin = end
        return lines

    def _is_wanted(self, line: bytes) -> bool:
        return self._pattern is None or self._matches(line) != self._wanted.invert

    def _matches(self, data: bytes) -> bool:
        assert self._pattern is not None
        return self._pattern.search(without_controls(data) if b"\x1b" in data else data) is not None


def _split(data: bytes) -> list[bytes]:
    lines = data.removesuffix(b"\n").split(b"\n")
    if b"\r" not in data:
        return lines
    return [state for line in lines for state in [*filter(None, line.split(b"\r"))] or [b""]]


def _compile(wanted: LineFilter) -> Any:
    if len(wanted.text) > TEXT_CHARACTERS_MAX:
        raise InvalidInput(f"a search may have {TEXT_CHARACTERS_MAX:,} characters; shorten it")
    if wanted.is_exact:
        try:
            return _bounded(f"(?m){wanted.text}")
        except ValueError as error:
            raise InvalidInput(f"{wanted.text!r} cannot be searched for on the nodes: {error}") from None
    literal = re.escape(wanted.text)
    # "total (net)" must find these very words, although it is an expression too
    with suppress(ValueError):
        compile_re2(wanted.text.encode())
        return _bounded(f"(?im){literal}|{wanted.text}")
    return compile_re2(f"(?i){literal}".encode())


def _bounded(expression: str) -> Any:
    """Raises: ValueError; InvalidInput, if it is too slow."""
    pattern = compile_re2(expression.encode(), never_capture=True)
    if pattern.programsize > _PROGRAM_MAX:
        raise InvalidInput("the regular expression is too complex; use fewer or shorter repetitions")
    return pattern
