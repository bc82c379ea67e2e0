"""A fast reader for simple HCL2: blocks, attributes, strings, numbers, lists, objects, references.

Theory: most job files need nothing else. This reader takes a small part of the time of the full grammar, and creates
exactly the same nodes. When the text has anything else (operators, function calls, `for`, an error), this reader gives
up, and the full grammar reads the whole text.
"""

import re
from collections.abc import Callable

from daemon.jobspec.hcl import nodes as n
from daemon.jobspec.source import Range, Source
lazy from daemon.jobspec.hcl.template import Piece, assemble, read_heredoc, simple_path, unescape

#: white space within a line; and across lines, with comments.
_BLANK = re.compile(r"[ \t]*")
_GAP = re.compile(r"(?:[ \t\n]++|#[^\n]*+|//[^\n]*+|/\*.*?\*/)*+", re.DOTALL)
_WORD = re.compile(r"[A-Za-z_][A-Za-z0-9_-]*")
#: a gap, then the name of an attribute with its equals sign, or the type of a block; or only a gap.
_ITEM = re.compile(rf"{_GAP.pattern}(?:({_WORD.pattern})[ \t]*(=(?!=)[ \t]*)?)?", re.DOTALL)
#: a string without the escapes of `${` and `%{`. An interpolation in it is a simple path.
_TEXT = re.compile(r'"((?:[^"\\$%\n]|\\[nrt"\\]|\$\{[A-Za-z_][\w.-]*\}|\$(?![${])|%(?![%{]))*)"')
_REFERENCE = re.compile(r"\$\{([A-Za-z_][\w.-]*)\}")
_NUMBER = re.compile(r"-?\d{1,18}(?:\.\d{1,18})?(?![\w.])")
_PATH = re.compile(r"[A-Za-z_][A-Za-z0-9_-]*(?:\.[A-Za-z_][A-Za-z0-9_-]*)*(?![\w.(\[])")
_HEREDOC = re.compile(r"<<-?([A-Za-z_][\w.-]*)[ \t]*\n")
_WORDS = {"true": True, "false": False, "null": None}
_DEPTH_MAX = 60

ReadExpression = Callable[[int, int], n.Node]


class NotPlain(Exception):
    """The text has something that this reader does not support. It may still be valid."""


def read_plain_body(source: Source, read: ReadExpression) -> n.RawBody:
    """The whole source as a body. `read` parses the expressions between `${` and `}` in heredocs.

    Raises: NotPlain; DiagnosticError for an error in a heredoc.
    """
    reader = _Plain(source, read)
    return reader.body(source.range(0, len(source.text)), 0)


class _Plain:
    """Reads the text once, from left to right. `at` is the current offset."""

    def __init__(self, source: Source, read: ReadExpression) -> None:
        self.source = source
        self.text = source.text
        self.read = read
        self.at = 0

    def skip(self, pattern: re.Pattern[str]) -> str:
        """Skip white space and comments that match the pattern. Returns the next character, "" at the end."""
        found = pattern.match(self.text, self.at)
        assert found is not None
        self.at = found.end()
        return self.text[self.at : self.at + 1]

    def take(self, pattern: re.Pattern[str]) -> re.Match[str]:
        """Take the text that matches the pattern. Raises: NotPlain when it does not match."""
        found = pattern.match(self.text, self.at)
        if found is None:
            raise NotPlain
        self.at = found.end()
        return found

    def place(self, start: int) -> Range:
        """The range from `start` to the current offset."""
        return Range(self.source, start, self.at)

    def body(self, whole: Range, depth: int) -> n.RawBody:
        """Read attributes and blocks up to the end, or up to the closing brace, which is not taken."""
        if depth > _DEPTH_MAX:
            raise NotPlain
        body = n.RawBody(whole)
        while (found := self.take(_ITEM)).group(1):
            name, equals = found.groups()
            named = Range(self.source, *found.span(1))
            if equals:
                body.attributes.append(n.RawAttribute(name, named, self.value(depth)))
            else:
                body.blocks.append(self.block(name, named, depth))
        if self.text[self.at : self.at + 1] != ("}" if depth else ""):
            raise NotPlain
        return body

    def block(self, name: str, named: Range, depth: int) -> n.RawBlock:
        """Read the labels and the body of a block."""
        labels: list[tuple[str, Range]] = []
        while (character := self.skip(_BLANK)) != "{":
            start = self.at
            if character == '"':
                node = self.string()
                if not isinstance(node, n.Literal):
                    raise NotPlain
                labels.append((node.value, node.range))
            else:
                word = self.take(_WORD).group()
                labels.append((word, self.place(start)))
        self.at += 1
        inner = self.body(named, depth + 1)
        self.at += 1
        inner.range = self.place(named.start)
        return n.RawBlock(name, named, labels, inner)

    def value(self, depth: int) -> n.Node:
        """Read a simple expression."""
        if depth > _DEPTH_MAX:
            raise NotPlain
        start = self.at
        character = self.text[start : start + 1]
        if character == '"':
            return self.string()
        if character == "[":
            return self.list(depth + 1)
        if character == "{":
            return self.object(depth + 1)
        if character == "<":
            return self.heredoc()
        if character.isdecimal() or character == "-":
            return self.number()
        word = self.take(_PATH).group()
        if word in _WORDS:
            return n.Literal(self.place(start), _WORDS[word])
        node = simple_path(self.source, start, self.at)
        if node is None:
            raise NotPlain
        return node

    def number(self) -> n.Node:
        start = self.at
        text = self.take(_NUMBER).group()
        value = float(text) if "." in text else int(text)
        whole = isinstance(value, float) and value.is_integer() and abs(value) < 1e15
        return n.Literal(self.place(start), int(value) if whole else value)

    def string(self) -> n.Node:
        """Read a quoted string, which may have references."""
        start = self.at
        inner = self.take(_TEXT).group(1)
        whole = self.place(start)
        if "$" not in inner:
            return n.Literal(whole, unescape(inner, self.source, start + 1) if "\\" in inner else inner)
        pieces: list[Piece] = []
        done = first = start + 1
        for found in _REFERENCE.finditer(self.text, first, first + len(inner)):
            self.piece_of_text(pieces, done, found.start())
            done = found.end()
            node = simple_path(self.source, found.start(1), found.end(1))
            if node is None:
                raise NotPlain
            pieces.append(Piece("interp", Range(self.source, found.start(), done), node=node))
        self.piece_of_text(pieces, done, first + len(inner))
        return assemble(pieces, whole)

    def piece_of_text(self, pieces: list[Piece], start: int, end: int) -> None:
        """Add the text between two references."""
        if start < end:
            text = unescape(self.text[start:end], self.source, start)
            pieces.append(Piece("text", Range(self.source, start, end), text))

    def heredoc(self) -> n.Node:
        start = self.at
        marker = self.take(_HEREDOC).group(1)
        closing = re.compile(rf"^[ \t]*{re.escape(marker)}[ \t]*$", re.MULTILINE).search(self.text, self.at)
        if closing is None:
            raise NotPlain
        self.at = closing.end()
        return read_heredoc(self.source, start, self.at, self.read)

    def list(self, depth: int) -> n.Node:
        """`[a, b]`."""
        start = self.at
        self.at += 1
        items: list[n.Node] = []
        while self.skip(_GAP) != "]":
            items.append(self.value(depth))
            if self.skip(_GAP) == ",":
                self.at += 1
            elif self.text[self.at : self.at + 1] != "]":
                raise NotPlain
        self.at += 1
        return n.TupleNode(self.place(start), items)

    def object(self, depth: int) -> n.Node:
        """`{ a = 1, b = 2 }`, also with one item on each line."""
        start = self.at
        self.at += 1
        items: list[tuple[n.Node, n.Node]] = []
        while self.skip(_GAP) != "}":
            begin = self.at
            if self.text[begin : begin + 1] == '"':
                key = self.string()
            else:
                word = self.take(_WORD).group()
                key = n.Literal(self.place(begin), word)
            if self.skip(_BLANK) not in ("=", ":") or self.text[self.at + 1 : self.at + 2] in ("=", ">"):
                raise NotPlain
            self.at += 1
            self.skip(_BLANK)
            items.append((key, self.value(depth)))
            if self.skip(_BLANK) == ",":
                self.at += 1
            elif self.text[self.at : self.at + 1] not in ("\n", "}", "#"):
                raise NotPlain
        self.at += 1
        return n.ObjectNode(self.place(start), items)
