"""Syntax colours for job files in HCL or JSON, line by line. Pure."""

from rich.highlighter import RegexHighlighter
from rich.text import Text

#: longer lines are data, and not worth the time.
_LINE_MAX = 400
_STRING = r'"(?:[^"\\]|\\.)*"'


class _JobFile(RegexHighlighter):
    """The names of the groups are styles. The first alternative that matches wins, so `#` in a string is no comment."""

    highlights = [
        rf"(?P<dim>(?:#|//).*)|(?P<cyan>{_STRING}(?=\s*:)|\b[\w-]+(?=\s*=(?!=)))|(?P<green>{_STRING}|<<-?\w+)"
        rf"|(?P<magenta>^\s*[\w-]+(?=(?:\s+{_STRING})*\s*\{{))|(?P<yellow>\b(?:\d+(?:\.\d+)?|true|false|null)\b)",
        r"(?P<blue>\$\{[^}]*\})",
    ]


def highlighted(line: Text) -> Text:
    """A copy of the line with colours."""
    return _JobFile()(line) if len(line) <= _LINE_MAX else line
