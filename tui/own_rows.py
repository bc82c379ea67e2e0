"""Tables whose rows do not come from the view stream: the page has all of them, and searches and sorts by itself."""

from collections.abc import Sequence

from daemon.api.views import ViewFrame, ViewSpec
from tui.formatting import pattern_of
from tui.page import Page
from tui.page_view import NO_ROWS
from tui.tables import Row
from tui.usage import MEASURED, by_usage


def chosen(rows: Sequence[Row], spec: ViewSpec) -> list[Row]:
    """The rows that match the search, in the order that was asked for. Pure."""
    found = list(rows)
    if spec.search:
        pattern = pattern_of(spec.search)
        found = [
            row
            for row in found
            if any(isinstance(cell, str) and pattern.search(cell) for cell in row.values()) != spec.invert
        ]
    if spec.sort in MEASURED:
        return by_usage(found, spec.sort, reverse=spec.reverse)
    if spec.sort:
        found.sort(key=lambda row: row[spec.sort])
    return found[::-1] if spec.reverse else found


class OwnRowsPage(Page):
    """Subclasses call `have`."""

    _rows: Sequence[Row] = ()
    _empty = "loading ..."
    _counted = ""

    def begin(self) -> None:
        """The stream gives the frame only."""
        self.app.stream.subscribe(NO_ROWS)
        self.subscribe(self.spec)

    def have(self, rows: Sequence[Row], counted: str, empty: str = "") -> None:
        """Show these rows. `counted`: what they are, for the second line; `empty`: the words when there are none."""
        self._rows, self._counted, self._empty = rows, counted, empty
        self.subscribe(self.spec)

    def subscribe(self, spec: ViewSpec) -> None:
        """Search and sort."""
        self.spec, grid = spec, self.grid
        if grid is not None:
            rows = chosen([*map(self.app.meter.added_to, self._rows)], spec)
            grid.show_rows(rows, 0, len(rows), note="nothing matches" if self._rows else self._empty)
            self._note = f"{len(rows):,} of {self._counted}" if spec.search and self._rows else self._counted
        self.draw()

    def show_usage(self) -> None:
        """The order may have changed."""
        self.subscribe(self.spec)

    def on_frame(self, frame: ViewFrame) -> None:
        """Only the frame changes."""
        self.draw()
