"""The page with the heat map of all nodes."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import groupby
from typing import ClassVar

from rich.segment import Segment
from rich.style import Style
from textual.binding import BindingType
from textual.strip import Strip
from textual.widget import Widget

from daemon.api.views import ViewFrame
from daemon.cli.text import many
from tui import heat
from tui.actions import bindings_of
from tui.formatting import Styled
from tui.output import Pane
from tui.page import Page
from tui.tables import Row
from tui.targets import target_of

#: lines above the map: the legend, the node under the cursor, and a gap.
_ABOVE = 3


class HeatMap(Widget, can_focus=True):
    """The map, with a cursor that stays on its node."""

    DEFAULT_CSS = "HeatMap { height: 1fr; }"

    def __init__(self) -> None:
        super().__init__()
        self.source = "cpu"
        self.is_old = False
        self._map: Sequence[heat.Line] = ()
        self._rows: Sequence[Row] = ()
        self._note = "loading ..."
        self._line = self._column = 0

    def show_rows(self, rows: Sequence[Row], note: str) -> None:
        """Show these nodes. `note`: the words when there are none."""
        self._rows, self._note = rows, note
        self.lay_out()

    def on_resize(self) -> None:
        """The cells have another size."""
        self.lay_out()

    def lay_out(self) -> None:
        """Make the map again."""
        id_ = self.cell.nodes[0]["id"] if self.cell is not None else ""
        self._map = heat.heat_map(self._rows, self.source, self.size.width, self.size.height - _ABOVE)
        places = (
            (line, column)
            for line, each in enumerate(self._map)
            for column, cell in enumerate(each.cells)
            if any(node["id"] == id_ for node in cell.nodes)
        )
        self._line, self._column = next(places, (0, 0)) if id_ else (0, 0)
        self.refresh()

    @property
    def cell(self) -> heat.Cell | None:
        """The cell under the cursor."""
        return self._map[self._line].cells[self._column] if self._map else None

    def move(self, down: int, right: int) -> None:
        """Move the cursor by one line or one cell."""
        lines = [at for at, line in enumerate(self._map) if line.cells]
        if lines:
            self._line = lines[max(0, min(lines.index(self._line) + down, len(lines) - 1))]
            self._column = max(0, min(self._column + right, len(self._map[self._line].cells) - 1))
            self.refresh()

    def render_line(self, y: int) -> Strip:
        """The legend, the node under the cursor, or a line of the map."""
        cell = self.cell
        if cell is None:
            return self._strip([Styled(self._note, "dim")] if y == 1 else [])
        if y < _ABOVE:
            return self._strip((heat.legend(self.source), heat.about(cell, self.source), [])[y])
        # with more places than lines, the map scrolls with the cursor
        at = y - _ABOVE + max(0, self._line + 1 + _ABOVE - self.size.height)
        if at >= len(self._map):
            return self._strip([])
        line = self._map[at]
        pieces = [each.styled for each in line.cells]
        if at == self._line:
            text = cell.styled.text
            pieces[self._column : self._column + 1] = _with_cursor(text)
        return self._strip([line.label, *pieces])

    def _strip(self, pieces: Iterable[Styled]) -> Strip:
        base = self.rich_style + Style(dim=self.is_old)
        segments = [
            Segment("".join(styled.text for styled in run), base + Style.parse(style or "none"))
            for style, run in groupby(pieces, lambda styled: styled.style)
        ]
        return Strip(segments).crop_extend(0, self.size.width, base)


def _with_cursor(text: str) -> list[Styled]:
    """A cell under the cursor, and its gap. A shaded sign would look like another load when it is reversed."""
    shown = text.rstrip()
    return [Styled(shown if len(shown) > 2 else "+" * len(shown), "reverse bold"), Styled(text[len(shown) :])]


class TopologyPage(Page):
    """The load of all nodes at one look."""

    BINDINGS: ClassVar[list[BindingType]] = bindings_of("map")
    place = "map"

    def __init__(self) -> None:
        self._map = HeatMap()
        super().__init__("Topology", [Pane("Topology", "nodes", {"count": 20_000})])

    def body(self) -> Widget:
        """The map."""
        return self._map

    def on_frame(self, frame: ViewFrame) -> None:
        """Draw the map again."""
        if frame.serial == self._serial:
            rows = [dict(zip(frame.columns, row, strict=False)) for row in frame.rows]
            self._map.show_rows(rows, "nothing matches" if self.spec.search else "there is no node yet")
            away = sum(map(heat.is_away, rows))
            self._note = many(len(rows), "node") + (f", {away:,} unreachable" if away else "")
        self.draw()

    @property
    def target(self) -> dict[str, str]:
        """The node under the cursor."""
        cell = self._map.cell
        return target_of("nodes", heat.worst(cell, self._map.source)) if cell is not None else {}

    def action_measure(self) -> None:
        """Change between CPU and memory."""
        self._map.source = "memory" if self._map.source == "cpu" else "cpu"
        self._map.lay_out()

    def action_line_down(self) -> None:
        """One line down."""
        self._map.move(1, 0)

    def action_line_up(self) -> None:
        """One line up."""
        self._map.move(-1, 0)

    def action_left(self) -> None:
        """One cell to the left."""
        self._map.move(0, -1)

    def action_right(self) -> None:
        """One cell to the right."""
        self._map.move(0, 1)

    def action_choose(self) -> None:
        """Open the node."""
        self.app.open(self.target)
