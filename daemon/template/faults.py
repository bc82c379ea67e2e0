"""What can be wrong with a template, with the place."""

from collections.abc import Iterable
from typing import Literal

Kind = Literal[
    "syntax", "unknown-function", "undefined-variable", "arg-count", "arg-type", "not-a-function",
    "missing-key", "no-field", "nil-pointer", "nil-command", "index-range", "operand-type", "compare",
    "not-iterable", "unknown-template", "depth", "function", "denied", "sandbox", "env-file", "too-large",
]  # fmt: skip


class TemplateFault(Exception):
    """An error in a template. `at`: where in the text; -1: not known yet, whoever calls the function adds it."""

    def __init__(self, kind: Kind, message: str, at: int = -1) -> None:
        super().__init__(message)
        self.kind: Kind = kind
        self.message = message
        self.at = at

    def line(self, text: str) -> int:
        """The number of the line, from 1."""
        return text.count("\n", 0, self.at) + 1

    def explain(self, text: str, name: str) -> str:
        """`name:line:column: message`, with the line and a mark below it."""
        start = text.rfind("\n", 0, self.at) + 1
        end = text.find("\n", start)
        shown = text[start : end if end >= 0 else len(text)].expandtabs(1).rstrip("\r")
        column = min(self.at - start, len(shown))
        return f"{name}:{self.line(text)}:{column + 1}: {self.message}\n  {shown}\n  {' ' * column}^"


class Waits(Exception):
    """Data is not there yet. The template can be rendered when there is something new of these names."""

    def __init__(self, names: Iterable[str]) -> None:
        self.names = tuple(names)
        super().__init__("waits for " + ", ".join(self.names))
