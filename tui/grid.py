"""Grid: a table of any length, of which only the visible part is in memory.

Theory: the cursor belongs to a row and not to a line. When rows come and go above it, the row under the cursor stays
where it is on the screen. Rows that are not loaded yet are shown as dots, and asked for.
"""

import textwrap
from collections.abc import Sequence
from typing import Any, ClassVar

from rich.segment import Segment
from rich.style import Style
from textual.binding import BindingType
from textual.geometry import Region, Size
from textual.message import Message
from textual.scroll_view import ScrollView
from textual.strip import Strip

from daemon.cli.terminal.text import clean
from tui.actions import bindings_of
from tui.formatting import fit, fit_with_namespace
from tui.host import Host
from tui.tables import Column, Row, lay_out

#: rows that are asked for before and after the visible ones.
MARGIN = 100
_SUFFIX_MAX = 10
_FAINT = Style(color="bright_black")


class Grid(ScrollView, can_focus=True):
    """Shows rows; `show_rows` gives them."""

    BINDINGS: ClassVar[list[BindingType]] = bindings_of("grid")
    DEFAULT_CSS = "Grid { height: 1fr; overflow-x: hidden; scrollbar-size-vertical: 1; }"
    app: Host  # type: ignore[assignment]

    class Chosen(Message):
        """The user has pressed Enter on a row."""

    class Moved(Message):
        """The cursor is on another row, or other rows are visible."""

    class Needs(Message):
        """Rows from `start` on are missing."""

        def __init__(self, start: int) -> None:
            super().__init__()
            self.start = start

    def __init__(self, columns: Sequence[Column], *, stays_on_top: bool = False, **settings: Any) -> None:
        super().__init__(**settings)
        self.columns = tuple(columns)
        self.rows: Sequence[Row] = []
        self.start = 0
        #: how many rows there are, loaded or not.
        self.count = 0
        self.cursor = 0
        self._stays_on_top = stays_on_top
        #: what tells the row under the cursor from all others.
        self._identity = ("", "")
        #: the column by which the rows are sorted, and whether from high to low.
        self.order = ("", False)
        self.is_old = False
        self._width, self._plain = 0, Style()
        self._laid: list[tuple[Column, int]] = []
        self.note = "loading ..."
        #: of all rows so far, so that names do not change with a search or while one scrolls.
        self._namespaces: set[str] = set()
        self.is_of_one_job = False
        #: the rows that the next action is for, by their keys; none: the one under the cursor.
        self.marked: dict[tuple[str, str], Row] = {}

    # ---- data ----

    def show_rows(
        self, rows: Sequence[Row], start: int, count: int, position: int = -1, note: str = ""
    ) -> None:
        """Show these rows. `position`: where the row of the cursor is now, if that is known."""
        self.rows, self.start, self.count, self.note = rows, start, count, note
        self._namespaces.update(filter(None, (row.get("namespace") for row in rows)))
        found = next(
            (start + at for at, row in enumerate(rows) if _identity(row) == self._identity), position
        )
        before = self.cursor
        if self.key and found >= 0 and not self._stays_on_top:
            self.cursor = found
        self.cursor = max(0, min(self.cursor, count - 1))
        self.virtual_size = Size(0, count + 1)
        if self.cursor != before and self.key:
            self.scroll_to(y=self.scroll_offset.y + self.cursor - before, animate=False, immediate=True)
        self._note_key()
        self.refresh()

    @property
    def key(self) -> str:
        """First cell of the row under the cursor."""
        return self._identity[0]

    @property
    def selected(self) -> Row | None:
        """The row under the cursor."""
        at = self.cursor - self.start
        return self.rows[at] if 0 <= at < len(self.rows) else None

    @property
    def visible_rows(self) -> Sequence[Row]:
        """The loaded rows that are on the screen."""
        top = int(self.scroll_offset.y) - self.start
        return self.rows[max(0, top) : max(0, top + self.size.height - 1)]

    @property
    def _has_several_namespaces(self) -> bool:
        """Among all namespaces, only `default` goes without saying."""
        lists_all = self.app.namespace == "*" and not self.is_of_one_job
        return len(self._namespaces | {"default"} if lists_all else self._namespaces) > 1

    def _note_key(self) -> None:
        row = self.selected
        if row is not None:
            self._identity = _identity(row)

    # ---- drawing ----

    def render_lines(self, crop: Region) -> list[Strip]:
        """Find out once what all lines need."""
        self._width = self.scrollable_content_region.width
        # marks have a place of their own, while there are any
        self._laid = lay_out(
            self._widened(), self._width - 2 * bool(self.marked) - self.show_vertical_scrollbar
        )
        self._plain = self.rich_style + Style(dim=self.is_old)
        return super().render_lines(crop)

    def _widened(self) -> Sequence[Column]:
        """The columns, with room for the namespace of a name."""
        if not self._has_several_namespaces:
            return self.columns
        room = min(_SUFFIX_MAX, 1 + max(map(len, self._namespaces)))
        return [column._replace(width=column.width + room * column.is_name) for column in self.columns]

    def render_line(self, y: int) -> Strip:
        """The titles, or one row."""
        index = int(self.scroll_offset.y) + y - 1
        at = index - self.start
        if y == 0:
            titles = "".join(self._title(column, size) for column, size in self._laid)
            return self._words(f"  {titles}" if self.marked else titles, Style(bold=True, color="blue"))
        if index >= self.count:
            note = textwrap.wrap(clean(self.note), max(10, self._width)) if not self.count and y > 1 else []
            return self._words("".join(note[y - 2 : y - 1]), Style(dim=True))
        if not 0 <= at < len(self.rows):
            return self._words("·", Style(dim=True))
        return self._row(self.rows[at], is_cursor=index == self.cursor)

    def _words(self, text: str, style: Style) -> Strip:
        return Strip([Segment(text, self._plain + style)]).crop_extend(0, self._width, self._plain)

    def _title(self, column: Column, size: int) -> str:
        """With the gap after it, which has room for the sign of the order."""
        source, is_reversed = self.order
        sign = ("▼" if is_reversed else "▲") if source == column.source else ""
        title = fit(column.title, size, right=column.right)
        return f"{title.rstrip()}{sign}".ljust(size + 2)

    def _row(self, row: Row, *, is_cursor: bool) -> Strip:
        now, row = self.app.now_ns(), self.app.meter.added_to(row)
        segments: list[Segment] = []
        base = (
            self._plain + Style(color="cyan", reverse=self.has_focus, bold=True) if is_cursor else self._plain
        )
        if self.marked:
            segments.append(Segment("✓ " if _identity(row) in self.marked else "  ", base))
        for column, size in self._laid:
            styled = column.styled(row, now)
            # colours on a reversed row are hard to read; the signs say the same
            style = base + Style.parse(styled.style) if styled.style and not base.reverse else base
            text = fit(styled.text, size, right=column.right)
            if column.is_name and row["namespace"] and self._has_several_namespaces:
                text = fit_with_namespace(styled.text, row["namespace"], size)
            if "·" in text and style is not base:
                # the empty part of a bar
                first, last = text.index("·"), text.rindex("·") + 1
                segments += [Segment(text[:first], style), Segment(text[first:last], base + _FAINT)]
                text = text[last:]
            segments.append(Segment(text, style))
            segments.append(Segment("  ", base))
        return Strip(segments).crop_extend(0, self._width, base)

    # ---- moving ----

    def move_to(self, index: int) -> None:
        """Put the cursor on a row, and make it visible."""
        self.cursor = max(0, min(index, self.count - 1))
        self._identity, self._stays_on_top = ("", ""), False
        self._note_key()
        top, height = int(self.scroll_offset.y), max(1, self.size.height - 1)
        if self.cursor < top:
            self.scroll_to(y=self.cursor, animate=False, immediate=True)
        elif self.cursor >= top + height:
            self.scroll_to(y=self.cursor - height + 1, animate=False, immediate=True)
        self._ask()
        self.post_message(self.Moved())
        self.refresh()

    def forget_cursor(self) -> None:
        """Go to the first line, and stay there while the order changes, until the user moves."""
        self.move_to(0)
        self._stays_on_top = True

    def _ask(self) -> None:
        """Ask for the rows around the cursor, before it gets to the end of those that are loaded."""
        end = self.start + len(self.rows)
        is_near = self.cursor < self.start + MARGIN // 2 and self.start > 0
        if is_near or (self.cursor > end - MARGIN // 2 and end < self.count):
            self.post_message(self.Needs(max(0, self.cursor - MARGIN)))

    def watch_scroll_y(self, old: float, new: float) -> None:
        """Load what the mouse or the scroll bar has made visible."""
        super().watch_scroll_y(old, new)
        top = int(new)
        if self.count and not self.start <= top < self.start + max(1, len(self.rows)):
            self.post_message(self.Needs(max(0, top - MARGIN)))

    def action_line_down(self) -> None:
        self.move_to(self.cursor + 1)

    def action_line_up(self) -> None:
        self.move_to(self.cursor - 1)

    def action_view_down(self) -> None:
        self.move_to(self.cursor + max(1, self.size.height - 2))

    def action_view_up(self) -> None:
        self.move_to(self.cursor - max(1, self.size.height - 2))

    def action_top(self) -> None:
        """The first row."""
        self.move_to(0)

    def action_bottom(self) -> None:
        """The last row."""
        self.move_to(self.count - 1)

    def action_choose(self) -> None:
        """Open the row."""
        if self.selected is not None:
            self.post_message(self.Chosen())

    def action_mark(self) -> None:
        """Mark the row or take its mark away, and go to the next one."""
        row = self.selected
        if row is not None:
            if self.marked.pop(_identity(row), None) is None:
                self.marked[_identity(row)] = row
            self.move_to(self.cursor + 1)

    def action_unmark(self) -> None:
        """Forget all marks."""
        self.marked = {}
        self.refresh()

    def on_click(self, event: Any) -> None:
        """Select a row with the mouse; a second click opens it."""
        if event.y > 0:
            self.move_to(int(self.scroll_offset.y) + event.y - 1)
            if event.chain == 2:
                self.action_choose()


def _identity(row: Row) -> tuple[str, str]:
    """Jobs of two namespaces may have the same id."""
    return str(next(iter(row.values()), "")), row.get("namespace", "")
