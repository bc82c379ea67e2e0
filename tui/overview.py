"""The first page: counts, capacity, the busiest nodes, jobs and recent events."""

from collections.abc import Sequence

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import Container, Horizontal

from daemon.api.views import ViewFrame
from tui import charts
from tui import frame as draw
from tui.formatting import hertz, megabytes
from tui.grid import Grid
from tui.output import Pane
from tui.page import Page
from tui.page_view import PageView
from tui.panel import Panel
from tui.tables import TABLES, Row

BUSIEST = 8
Drawn = tuple[str, Sequence[Text]]


class OverviewPage(Page):
    """A larger screen has more panels."""

    DEFAULT_CSS = """
    OverviewPage #top { height: 8; }
    OverviewPage #capacity { width: 34%; min-width: 38; }
    OverviewPage.wide #capacity { width: 40%; }
    OverviewPage #usage { height: 12%; }
    OverviewPage #lower { height: 1fr; layout: vertical; }
    OverviewPage #lately { height: 30%; min-height: 5; }
    OverviewPage.wide #lower { layout: horizontal; }
    OverviewPage.wide #lately { height: 1fr; width: 40%; }
    OverviewPage.narrow #top { height: 9; }
    """

    def __init__(self) -> None:
        super().__init__(
            "Overview", [Pane("Jobs", "jobs", {"sort": "missing", "reverse": True, "busiest": BUSIEST})]
        )

    def body(self) -> Grid:
        """The problems are at the top, so the list must not scroll away with the job that came first."""
        return Grid(TABLES["jobs"], stays_on_top=True)

    def compose_main(self) -> ComposeResult:
        """Panels around the table of jobs."""
        with Horizontal(id="top"):
            yield Panel(self._counts, "counts")
            yield Panel(self._capacity, "capacity")
        with Horizontal(id="usage"):
            yield Panel(lambda width, height: self._chart(0, width, height), "cpu")
            yield Panel(lambda width, height: self._chart(1, width, height), "memory")
        yield Panel(self._busiest, "busiest")
        with Container(id="lower"):
            with Container(id="main", classes="panel"), self._body:
                yield self.content
            yield Panel(self._lately, "lately")

    def titles(self, pages: Sequence[PageView]) -> list[str]:
        """The table is one panel among others."""
        return ["Jobs"]

    def show_rows(self, grid: Grid, frame: ViewFrame) -> None:
        """The jobs that need attention come first."""
        super().show_rows(grid, frame)
        lacking = sum(1 for row in grid.rows if row["missing"] or row["queued"])
        more = "+" if lacking == len(grid.rows) < frame.matching else ""
        self._note = f"{lacking}{more} of {frame.matching:,} to check" if lacking else f"{frame.matching:,}"

    @property
    def _listed(self) -> list[Row]:
        found = self.app.frame.capacity if self.app.frame is not None else None
        return [dict(zip(found.columns, row, strict=False)) for row in found.rows] if found else []

    @property
    def measured(self) -> list[Row]:
        """The busiest nodes, if a panel shows their usage."""
        return self._listed if self.size.width >= 100 or self.size.height >= 36 else []

    def fit_panels(self) -> None:
        """Show the panels for which there is room."""
        (width, height), nodes = self.size, len(self._listed)
        self.set_class(width >= 160, "wide")
        self.set_class(width < 100, "narrow")
        self.query_one("#capacity").display = width >= 100 and bool(nodes)
        self.query_one("#usage").display = height >= 50 and bool(nodes)
        busiest = self.query_one("#busiest")
        busiest.display = height >= 36 and bool(nodes)
        busiest.styles.height = 3 + min(nodes, BUSIEST if height >= 50 else 3)
        for panel in self.query(Panel):
            panel.redraw()

    def _counts(self, width: int, height: int) -> Drawn:
        frame = self.app.frame
        if frame is None:
            return "Cluster", []
        lines = draw.overview(frame, self.app.trends, width)
        if (found := frame.capacity) is not None:
            cpu = charts.gauge("CPU", 100 * found.cpu / max(1, found.cpu_total), "", (width - 14) // 2)
            memory = 100 * found.memory_mb / max(1, found.memory_total_mb)
            lines.append(
                Text.assemble(
                    ("Reserved     ", "bold"), cpu, " ", charts.gauge("memory", memory, "", cpu.cell_len)
                )
            )
        return "Cluster", lines

    def _used(self, at: int) -> list[float]:
        """The recent percentages of the listed nodes together, weighted by their size."""
        total = ("cpu_total", "memory_total")[at]
        known = [
            (row[total] or 1, list(each)) for row in self._listed if (each := self.app.meter.history(row))
        ]
        values = []
        for back in range(max((len(history) for _, history in known), default=0), 0, -1):
            then = [(size, history[-back][at]) for size, history in known if len(history) >= back]
            values.append(sum(size * value for size, value in then) / sum(size for size, _ in then))
        return values

    @property
    def _lists_all(self) -> bool:
        return self.app.frame is not None and sum(self.app.frame.overview.nodes.values()) <= len(self._listed)

    def _capacity(self, width: int, height: int) -> Drawn:
        found = self.app.frame.capacity if self.app.frame is not None else None
        if found is None:
            return "Capacity", []
        lines = []
        for at, (name, part, total, unit) in enumerate(
            (
                ("CPU", found.cpu, found.cpu_total, hertz),
                ("Memory", found.memory_mb, found.memory_total_mb, megabytes),
            )
        ):
            lines.append(Text.assemble((name, "bold"), (f"  {unit(part)} of {unit(total)}", "dim")))
            lines.append(charts.gauge("reserved", 100 * part / max(1, total), "", width))
            used = self._used(at) if self._lists_all else []
            lines.append(charts.gauge("in use  ", used[-1], "", width) if used else Text())
        return "Capacity", lines

    def _chart(self, at: int, width: int, height: int) -> Drawn:
        values = self._used(at)
        where = "" if self._lists_all else f" on the {len(self._listed)} busiest nodes"
        title = f"{('CPU', 'Memory')[at]} in use{where}" + (f"  {values[-1]:.0f}%" if values else "")
        if not values:
            return title, [Text("no node has reported its usage yet", "dim")]
        return title, charts.chart(values, 100, width, height, ("cyan", "magenta")[at])

    def _busiest(self, width: int, height: int) -> Drawn:
        rows = [self.app.meter.added_to(row) for row in self._listed[: height - 1]]
        title = "Nodes" if self._lists_all and len(rows) == len(self._listed) else "Busiest nodes"
        return title, charts.table(TABLES["nodes"], rows, width, self.app.now_ns())

    def _lately(self, width: int, height: int) -> Drawn:
        return "Recent events", draw.lately(
            self.app.frame, self.app.zone
        ) if self.app.frame is not None else []
