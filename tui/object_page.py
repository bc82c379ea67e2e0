"""The page of a job, an allocation or a node. A wide screen shows their usage beside the first tab."""

from collections.abc import Mapping, Sequence

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import Horizontal, Vertical

from daemon.api.views import ViewFrame, ViewSpec
from daemon.cli.terminal.text import clean
from tui import charts
from tui.details import usage
from tui.formatting import fit, hertz, megabytes, status
from tui.output import Pane
from tui.page import Page
from tui.panel import Panel
from tui.tables import Row
from tui.usage import Meter, is_measurable

_WIDTH_MIN = 120
#: lines for each allocation of a job, and allocations that even a tall screen shows.
_LINES, _ALLOCS_MAX = 4, 30


def rows_of(target: Mapping[str, str]) -> ViewSpec:
    """The rows that have the usage of an object. Pure."""
    if target["kind"] == "node":
        return ViewSpec(table="nodes", search=target["node"], count=1)
    if target["kind"] == "alloc":
        return ViewSpec(table="allocs", node=target["node"], search=target["alloc"], count=1)
    return ViewSpec(
        table="allocs", namespace=target["namespace"], job=target["job"], sort="cpu", reverse=True, count=_ALLOCS_MAX
    )  # fmt: skip


def _by_index(row: Row) -> tuple[str, int, str]:
    """`web.app[2]` comes before `web.app[10]`."""
    return row["name"].partition("[")[0], len(row["name"]), row["name"]


def gauges(alloc: Row, meter: Meter, width: int) -> list[Text]:
    """What an allocation uses of its reservation."""
    used, state = meter.added_to(alloc), status(alloc["status"])
    title = Text.assemble((state.text[:2], state.style), (clean(alloc["name"]), "bold"))
    lines = [title.append(fit(clean(alloc["node"]), max(0, width - title.cell_len), right=True), "dim")]
    for name, source, unit in (("CPU", "cpu", hertz), ("Mem", "memory", megabytes)):
        amount = used[f"{source}_used"]
        percent, words = (100 * amount / max(1, alloc[source]), unit(amount)) if amount >= 0 else (-1, "")
        lines.append(charts.gauge(name, percent, f"{words:>8}", width))
    return [*lines, Text()]


class ObjectPage(Page):
    """The first pane has no rows of the view stream, so that is free to send the rows that are measured."""

    DEFAULT_CSS = "ObjectPage #usage { width: 33%; max-width: 72; }"

    def __init__(self, title: str, panes: Sequence[Pane], subject: Mapping[str, str]) -> None:
        super().__init__(title, panes, subject)
        self._usage = Panel(self._draw_usage, "usage")
        self._usage.display = False
        self._rows: list[Row] = []

    def compose_main(self) -> ComposeResult:
        """The usage is on the right."""
        with Horizontal():
            with Vertical():
                yield from super().compose_main()
            yield self._usage

    @property
    def main_width(self) -> int:
        """The first tab may have the usage beside it."""
        width = self.size.width
        return width if self.active or width < _WIDTH_MIN else width * 2 // 3

    @property
    def text_spec(self) -> ViewSpec:
        """The object's own rows."""
        return super().text_spec if self.active else rows_of(self.subject)

    def on_frame(self, frame: ViewFrame) -> None:
        """Keep the rows that can be measured."""
        if not self.active and frame.serial == self._serial:
            rows = (dict(zip(frame.columns, row, strict=False)) for row in frame.rows)
            self._rows = sorted(filter(is_measurable, rows), key=_by_index)
        super().on_frame(frame)

    @property
    def measured(self) -> list[Row]:
        """Those that the panel has room for."""
        if self.active:
            return super().measured
        return self._rows[: self.size.height // _LINES] if self._usage.display else []

    def fit_panels(self) -> None:
        """An object that does not run has no usage."""
        super().fit_panels()
        self._usage.display = (
            self.app.shows_details and not self.active and bool(self._rows) and self.size.width >= _WIDTH_MIN
        )
        self._usage.redraw()

    def _draw_usage(self, width: int, height: int) -> tuple[str, Sequence[Text]]:
        meter = self.app.meter
        if self._rows and self.subject["kind"] != "job":
            return "Usage", usage(self._rows[0], meter, width, height)
        shown = self._rows[: (height + 1) // _LINES]
        title = "Usage" if len(shown) == len(self._rows) else f"Usage of {len(shown)} allocations"
        return title, [line for row in shown for line in gauges(row, meter, width)]
