"""Lines: text of any length, to read, search, follow and copy."""

import re
from collections.abc import Callable, Sequence
from typing import Any, ClassVar

from rich.style import Style
from rich.text import Text
from textual.binding import BindingType
from textual.geometry import Size
from textual.scroll_view import ScrollView
from textual.strip import Strip

from tui.actions import bindings_of
from tui.formatting import pattern_of
from tui.layout import wrapped
from tui.syntax import highlighted

#: lines that are kept of what a task goes on writing.
KEPT = 20_000


class Lines(ScrollView, can_focus=True):
    """Shows lines with their colours. With `follows`, the end stays visible."""

    BINDINGS: ClassVar[list[BindingType]] = bindings_of("lines")
    DEFAULT_CSS = "Lines { height: 1fr; scrollbar-size: 0 1; }"

    def __init__(self, *, follows: bool = False, **settings: Any) -> None:
        super().__init__(**settings)
        self.follows = follows
        self.wraps = False
        self.is_old = False
        #: the text is a job file, and gets syntax colours.
        self.is_code = False
        #: arranges the lines for a width.
        self.lay_out: Callable[[Sequence[Text], int], list[Text]] | None = None
        #: what is shown while there are no lines.
        self.placeholder = ""
        self._texts: list[Text] = []
        self._problem: list[Text] = []
        #: what is drawn: the texts, or their parts when they are wrapped.
        self._drawn: list[Text] = []
        self._search: re.Pattern[str] | None = None

    @property
    def plain(self) -> str:
        """All text, without colours."""
        return "\n".join(text.plain for text in self._texts)

    def show(self, text: str) -> None:
        """Replace all lines. The place of the reader stays."""
        self._texts = [styled_line(line) for line in text.splitlines()]
        self._problem = []
        self._draw()

    def show_problem(self, problem: str) -> None:
        """Say above the lines why they may be old, until the next `show`."""
        self._problem = [styled_line(f"\x1b[33m{problem}\x1b[0m")]
        self._draw()

    def add(self, lines: list[str]) -> None:
        """Add lines at the end."""
        self._texts += map(styled_line, lines)
        del self._texts[:-KEPT]
        self._draw()

    def _draw(self) -> None:
        width = max(10, self.scrollable_content_region.width)
        # one column stays free for the scroll bar, which may appear
        arranged = self.lay_out(self._texts, max(10, self.size.width - 1)) if self.lay_out else self._texts
        texts = [*self._problem, *arranged] or [Text(end="").append(self.placeholder, "dim")]
        self._drawn = [part for text in texts for part in wrapped(text, width)] if self.wraps else texts
        longest = max((text.cell_len for text in self._drawn), default=0)
        self.virtual_size = Size(longest, len(self._drawn))
        if self.follows:
            # after the new length is known
            self.scroll_end(animate=False)
        self.refresh()

    def on_resize(self) -> None:
        """Wrap again, and keep the end visible."""
        if self.wraps or self.lay_out or self.follows:
            self._draw()

    def render_line(self, y: int) -> Strip:
        """One line, with what was searched for."""
        left, top = self.scroll_offset
        index, width = int(top) + y, self.scrollable_content_region.width
        if index >= len(self._drawn):
            return Strip.blank(width, self.rich_style)
        text = highlighted(self._drawn[index]) if self.is_code else self._drawn[index]
        if self._search is not None:
            text = text.copy()
            text.highlight_regex(self._search, "reverse")
        strip = Strip(text.render(self.app.console)).crop_extend(int(left), int(left) + width, Style())
        return strip.apply_style(self.rich_style + Style(dim=self.is_old or None))

    # ---- searching ----

    def mark(self, words: str) -> None:
        """Mark a regular expression, or plain text."""
        self._search = pattern_of(words) if words else None

    def search(self, words: str) -> None:
        """Mark a regular expression, or plain text, and go to the next place."""
        self.mark(words)
        if self._search is not None:
            self._go(1, include_here=True)
        self.refresh()

    def _go(self, step: int, *, include_here: bool = False) -> None:
        if self._search is None:
            return
        here = int(self.scroll_offset.y)
        count = len(self._drawn)
        for distance in range(0 if include_here else 1, count + 1):
            at = (here + step * distance) % max(1, count)
            if count and self._search.search(self._drawn[at].plain):
                self.follows = False
                self.scroll_to(y=at, animate=False, immediate=True)
                return
        self.app.bell()

    def action_next_match(self) -> None:
        """The next place."""
        self._go(1)

    def action_previous_match(self) -> None:
        """The place before."""
        self._go(-1)

    # ---- moving ----

    def _scroll(self, lines: int) -> None:
        self.follows = False
        self.scroll_to(y=self.scroll_offset.y + lines, animate=False, immediate=True)

    def action_line_down(self) -> None:
        self._scroll(1)

    def action_line_up(self) -> None:
        self._scroll(-1)

    def action_view_down(self) -> None:
        self._scroll(max(1, self.size.height - 2))

    def action_view_up(self) -> None:
        self._scroll(-max(1, self.size.height - 2))

    def action_top(self) -> None:
        """The first line."""
        self.follows = False
        self.scroll_home(animate=False, immediate=True)

    def action_bottom(self) -> None:
        """The last line."""
        self.scroll_end(animate=False, immediate=True)

    def action_left(self) -> None:
        self.scroll_to(x=max(0, self.scroll_offset.x - 20), animate=False, immediate=True)

    def action_right(self) -> None:
        self.scroll_to(x=self.scroll_offset.x + 20, animate=False, immediate=True)

    def action_wrap(self) -> None:
        """Wrap long lines, or cut them."""
        self.wraps = not self.wraps
        self._draw()

    def action_follow(self) -> None:
        """Stay at the end, or stop doing so."""
        self.follows = not self.follows
        self._draw()


def styled_line(line: str) -> Text:
    """A line with its colours; all other control characters are dropped."""
    text = Text.from_ansi(line.expandtabs(4), end="")
    if not text.plain.isprintable():
        text.plain = "".join(char if char.isprintable() else " " for char in text.plain)
    return text
