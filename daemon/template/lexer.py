"""From text to tokens. Text outside of actions is one token; an action is cut into words, values and signs."""

import re
from collections.abc import Iterator
from typing import Literal, NamedTuple, NoReturn

from daemon.template.faults import TemplateFault

Sort = Literal[
    "text", "close", "space", "word", "field", "dot", "variable", "number", "char", "string", "raw", "|", ":=", "=",
    ",",    "(", ")", "end of text",
]  # fmt: skip

#: only these are trimmed, and separate words.
_SPACE = " \t\r\n"
_SPACES = re.compile(f"[{_SPACE}]+")
_NAME = re.compile(r"\w+")
#: sign, then hexadecimal, binary, octal or decimal digits; `i` makes it imaginary.
_NUMBER = re.compile(
    r"[+-]?(?:0[xX][0-9a-fA-F_]*(?:\.[0-9a-fA-F_]*)?(?:[pP][+-]?[0-9_]+)?|0[bB][01_]*|0[oO][0-7_]*"
    r"|[0-9_]*(?:\.[0-9_]*)?(?:[eE][+-]?[0-9_]+)?)i?"
)
_CHAR = re.compile(r"'(?:[^'\\\n]|\\[^\n])*'")
_STRING = re.compile(r'"(?:[^"\\\n]|\\[^\n])*"')
_RAW = re.compile(r"`[^`]*`")
_SIGNS: dict[str, Sort] = {"|": "|", ":=": ":=", "=": "=", ",": ",", "(": "(", ")": ")"}


class Token(NamedTuple):
    """A piece of the template, and where it begins."""

    sort: Sort
    text: str
    at: int


class Lexer:
    """Cuts one text. `left`, `right`: the delimiters of actions."""

    def __init__(self, text: str, left: str, right: str) -> None:
        self._text = text
        self._left = left
        self._right = right
        #: open parentheses of the action.
        self._open = 0

    def tokens(self) -> Iterator[Token]:
        """All tokens. Raises: TemplateFault."""
        text, at, trims = self._text, 0, False
        while True:
            start = text.find(self._left, at)
            piece = text[at : start if start >= 0 else len(text)]
            offset = at
            if trims:
                offset += len(piece) - len(piece.lstrip(_SPACE))
                piece = piece.lstrip(_SPACE)
            if start < 0:
                if piece:
                    yield Token("text", piece, offset)
                yield Token("end of text", "", len(text))
                return
            at = start + len(self._left)
            if text[at : at + 1] == "-" and text[at + 1 : at + 2] and text[at + 1] in _SPACE:
                piece = piece.rstrip(_SPACE)
                at += 2
            if piece:
                yield Token("text", piece, offset)
            if text.startswith("/*", at):
                at, trims = self._comment(at)
                continue
            while True:
                end = self._close(at)
                if end is not None:
                    if self._open:
                        self._fail("a parenthesis is not closed", at)
                    yield Token("close", self._right, at)
                    at, trims = end
                    break
                token = self._next(at)
                yield token
                at = token.at + len(token.text)

    def _fail(self, message: str, at: int) -> NoReturn:
        raise TemplateFault("syntax", message, at)

    def _close(self, at: int) -> tuple[int, bool] | None:
        """Where the action has ended, if it ends here, and whether the white space behind it is trimmed."""
        if self._text.startswith(self._right, at):
            return at + len(self._right), False
        if self._text[at : at + 1] in tuple(_SPACE) and self._text.startswith("-" + self._right, at + 1):
            return at + 2 + len(self._right), True
        return None

    def _comment(self, at: int) -> tuple[int, bool]:
        end = self._text.find("*/", at)
        if end < 0:
            self._fail("a comment is not closed", at)
        closed = self._close(end + 2)
        if closed is None:
            self._fail(f"a comment must end right before {self._right}", end + 2)
        return closed

    def _next(self, at: int) -> Token:
        text = self._text
        if at >= len(text):
            self._fail(f"an action is not closed: {self._right} is missing", at)
        first = text[at]
        if first in _SPACE:
            found = _SPACES.match(text, at)
            assert found is not None
            end = found.end()
            # the last white space may belong to the sign that trims
            if text.startswith("-" + self._right, end):
                end -= 1
            return Token("space", text[at:end], at)
        sign = _SIGNS.get(text[at : at + 2]) or _SIGNS.get(first)
        if sign is not None:
            self._open += {"(": 1, ")": -1}.get(sign, 0)
            if self._open < 0:
                self._fail("a parenthesis was never opened", at)
            return Token(sign, sign, at)
        if first in "\"'`":
            return self._quoted(first, at)
        if first == "." and not text[at + 1 : at + 2].isdecimal():
            return Token("dot", ".", at) if self._ends(at + 1) else self._name("field", at)
        if first == "$":
            return Token("variable", "$", at) if self._ends(at + 1) else self._name("variable", at)
        if first in "+-." or first.isdecimal():
            return self._number(at)
        return self._name("word", at)

    def _quoted(self, quote: str, at: int) -> Token:
        pattern, sort, what = {
            '"': (_STRING, "string", "a string"),
            "'": (_CHAR, "char", "a character in '...'"),
            "`": (_RAW, "raw", "a string in `...`"),
        }[quote]
        found = pattern.match(self._text, at)
        if found is None:
            self._fail(f"{what} is not closed", at)
        return Token(sort, found.group(), at)  # type: ignore[arg-type]

    def _number(self, at: int) -> Token:
        found = _NUMBER.match(self._text, at)
        assert found is not None
        rest = _NAME.match(self._text, found.end())
        if rest is not None:
            self._fail(f"{found.group()}{rest.group()} is not a number", at)
        return Token("number", found.group(), at)

    def _name(self, sort: Sort, at: int) -> Token:
        start = at if sort == "word" else at + 1
        found = _NAME.match(self._text, start)
        if found is None or not self._ends(found.end()):
            wrong = self._text[found.end() if found is not None else start]
            advice = ': write index . "a-b" for the key a-b' if wrong == "-" and sort == "field" else ""
            self._fail(f"{wrong!r} does not belong here{advice}", at)
        return Token(sort, self._text[at : found.end()], at)

    def _ends(self, at: int) -> bool:
        """Whether a name can end here."""
        char = self._text[at : at + 1]
        return not char or char in _SPACE + ".,|:=()" or self._text.startswith(self._right, at)
