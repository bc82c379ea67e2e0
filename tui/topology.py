"""The page with all nodes: cards with their allocations if they fit, else a heat map."""

from collections.abc import Iterable, Sequence
from itertools import groupby
from typing import ClassVar

from rich.segment import Segment
from rich.style import Style
from rich.text import Text
from textual.binding import BindingType
from textual.containers import Container
from textual.geometry import Region
from textual.strip import Strip
from textual.widget import Widget

from daemon.api.views import ViewFrame
from tui import blocks, heat
from tui.actions import bindings_of
from tui.formatting import Styled
from tui.host import Host
from tui.output import Pane
from tui.page import Page
from tui.tables import Row

#: lines above the map: the legend, the node under the cursor, and a gap.
_ABOVE = 3


class HeatMap(Widget):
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
    """A cell under the cursor, and its gap. A bar would look like another load when it is reversed."""
    shown = text.rstrip()
    return [Styled(shown if len(shown) > 2 else "+" * len(shown), "reverse bold"), Styled(text[len(shown) :])]


class Cards(Widget):
    """A card for each node. The cursor is on a node or on one of its allocations, and stays there."""

    DEFAULT_CSS = "Cards { height: 1fr; }"
    app: Host  # type: ignore[assignment]

    def __init__(self) -> None:
        super().__init__()
        self.nodes: Sequence[Row] = ()
        self._allocs: dict[str, list[Row]] = {}
        self._colours: dict[tuple[str, str], str] = {}
        self._node = self._alloc = ""
        self._lines: list[Text] = []

    def show_rows(self, nodes: Sequence[Row], allocs: Sequence[Row]) -> None:
        """Show these nodes with these allocations."""
        self.nodes, self._allocs = nodes, {node["id"]: [] for node in nodes}
        for alloc in sorted(allocs, key=lambda each: (each["namespace"], each["name"], each["id"])):
            self._allocs[alloc["node_id"]].append(alloc)
        self._colours = blocks.colours_of(allocs)
        self.refresh()

    @property
    def allocs(self) -> list[Row]:
        """The allocations of all nodes, if the cards are large enough to list their usage."""
        layout = blocks.layout_of(len(self.nodes), *self.size)
        is_listed = layout is not None and layout.width >= 76 and layout.height > blocks.HEIGHT_MIN
        return (
            [each for found in self._allocs.values() for each in found[: layout.height]]
            if layout and is_listed
            else []
        )

    @property
    def _cursor(self) -> tuple[int, int]:
        at = next((at for at, node in enumerate(self.nodes) if node["id"] == self._node), 0)
        allocs = self._allocs[self.nodes[at]["id"]]
        return at, next((number for number, each in enumerate(allocs, 1) if each["id"] == self._alloc), 0)

    @property
    def selected(self) -> tuple[str, Row]:
        """The table and the row under the cursor."""
        at, number = self._cursor
        node = self.nodes[at]
        return ("allocs", self._allocs[node["id"]][number - 1]) if number else ("nodes", node)

    def move(self, down: int, right: int) -> None:
        """Down goes from node to node, right through the allocations of a node."""
        at, number = self._cursor
        self._node = self.nodes[max(0, min(at + down, len(self.nodes) - 1))]["id"]
        ids = ["", *(each["id"] for each in self._allocs[self._node])]
        self._alloc = "" if down else ids[max(0, min(number + right, len(ids) - 1))]
        self.refresh()

    def render_lines(self, crop: Region) -> list[Strip]:
        """Draw the cards once for all lines."""
        layout, used = blocks.layout_of(len(self.nodes), *self.size), self.app.meter.added_to
        self._lines = []
        if layout is not None:
            chosen, number = self._cursor
            cards = [
                blocks.card(used(node), [*map(used, self._allocs[node["id"]])], self._colours, layout,
                            number if at == chosen else None)
                for at, node in enumerate(self.nodes)
            ]  # fmt: skip
            for at in range(0, len(cards), layout.across):
                self._lines += map(Text().join, zip(*cards[at : at + layout.across], strict=True))
        return super().render_lines(crop)

    def render_line(self, y: int) -> Strip:
        text = self._lines[y] if y < len(self._lines) else Text()
        strip = Strip(text.render(self.app.console)).crop_extend(0, self.size.width, Style())
        return strip.apply_style(self.rich_style + Style(dim=bool(self.app.lost) or None))


class Topology(Container, can_focus=True):
    """Holds the map and the cards, of which one is visible."""


class TopologyPage(Page):
    """What is reserved on all nodes at one look."""

    BINDINGS: ClassVar[list[BindingType]] = bindings_of("map")
    place = "map"

    def __init__(self) -> None:
        self._map, self._cards = HeatMap(), Cards()
        #: not read from `display`, which is always false while the page is closed.
        self._has_cards = self._cards.display = False
        super().__init__("Topology", [Pane("Topology", "nodes", {"count": 20_000, "with_allocs": True})])

    def body(self) -> Widget:
        """Both forms."""
        return Topology(self._map, self._cards)

    def on_frame(self, frame: ViewFrame) -> None:
        """Draw the map again."""
        if frame.serial == self._serial:
            rows = [dict(zip(frame.columns, row, strict=False)) for row in frame.rows]
            self._map.show_rows(rows, "nothing matches" if self.spec.search else "there are no nodes yet")
            allocs = [dict(zip(frame.alloc_columns, row, strict=False)) for row in frame.alloc_rows]
            self._cards.show_rows(rows if frame.alloc_columns else (), allocs)
            away = sum(map(heat.is_away, rows))
            self._note = f"{len(rows):,} node{'s' * (len(rows) != 1)}" + (
                f", {away:,} unreachable" if away else ""
            )
        self.draw()

    def fit_panels(self) -> None:
        """Cards, if there is room for all of them."""
        super().fit_panels()
        self.call_after_refresh(self._choose_form)
        self._choose_form()

    def _choose_form(self) -> None:
        if self.is_open:
            has_room = blocks.layout_of(len(self._cards.nodes), *self.content.size) is not None
            is_other, self._has_cards = has_room != self._has_cards, has_room
            self._cards.display, self._map.display = has_room, not has_room
            self._map.is_old = bool(self.app.lost)
            if is_other:
                self.draw()

    @property
    def selected(self) -> tuple[str, Row | None]:
        """The node or the allocation under the cursor."""
        if self._has_cards and self._cards.nodes:
            return self._cards.selected
        cell = self._map.cell
        return "nodes", heat.worst(cell, self._map.source) if cell is not None else None

    @property
    def measured(self) -> list[Row]:
        """The selected row, and all that the cards show."""
        row = self.selected[1]
        return [
            *([row] if row else []),
            *([*self._cards.nodes, *self._cards.allocs] if self._has_cards else []),
        ]

    def show_usage(self) -> None:
        """The cards show it, too."""
        self._cards.refresh()
        self.fit_panels()

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """The cards show CPU and memory at once."""
        return not self._has_cards if action == "measure" else super().check_action(action, parameters)

    def _move(self, down: int, right: int) -> None:
        (self._cards if self._has_cards and self._cards.nodes else self._map).move(down, right)
        self.draw()

    def action_measure(self) -> None:
        """Change between CPU and memory."""
        self._map.source = "memory" if self._map.source == "cpu" else "cpu"
        self._map.lay_out()

    def action_line_down(self) -> None:
        self._move(1, 0)

    def action_line_up(self) -> None:
        self._move(-1, 0)

    def action_left(self) -> None:
        self._move(0, -1)

    def action_right(self) -> None:
        self._move(0, 1)

    def action_choose(self) -> None:
        """Open the node."""
        self.app.open(self.target)
