"""Details: the panels below a table, which preview the selected row."""

import asyncio
from collections.abc import Mapping, Sequence
from itertools import islice

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import Horizontal

from daemon.cli.terminal.text import Report, Styled, clean
from daemon.model.errors import EncampError
from tui import charts
from tui.formatting import fit, hertz, megabytes, progress
from tui.host import Host
from tui.layout import Entry, arranged, entries, starting_at, wrapped
from tui.panel import Panel
from tui.tables import TABLES, Row
from tui.targets import command_for, qualified, target_of
from tui.usage import Meter, Sample, is_measurable

#: seconds for which the cursor must rest on a row, and between two readings of its preview.
REST_S, READ_S = 0.12, 4.0
#: a screen of this height always has room for the panels; a lower one, if its table leaves so many lines.
HEIGHT_MIN, LINES_MIN = 32, 11
#: a narrower screen has only one of the panels.
_WIDTH_MIN = 100
_LINES_MAX = 80
#: tables whose command says all that their cells do.
_TEXT_ONLY = ("evals", "deployments", "services", "volumes", "namespaces", "pools", "quotas")
_SHOWN_AS_GAUGES = ("cpu", "memory", "cpu_used", "memory_used", "cpu_trend")


def facts(table: str, row: Row, now_ns: int, width: int = 200) -> list[Text]:
    """All cells of a row, also those for which the table has no room. Pure."""
    cells = [
        (each.title, each.styled(row, now_ns))
        for each in TABLES[table]
        if each.source not in _SHOWN_AS_GAUGES
    ]
    return [
        Text.assemble((("" if at else title).ljust(13), "dim"), part)
        for title, cell in cells
        if cell.text
        for at, part in enumerate(wrapped(Text().append(cell.text, cell.style), max(10, width - 13)))
    ]


def usage(row: Row, meter: Meter, width: int, height: int) -> list[Text]:
    """Gauges for what is reserved and in use, the tasks, and charts if there is room."""
    history = meter.history(row)
    last, is_node = history[-1] if history else Sample(-1, -1), "pool" in row
    tasks = [
        Text(f"{fit(clean(name), width - 22)} {hertz(each.cpu):>10} {megabytes(each.memory):>10}")
        for name, each in meter.tasks(row).items()
    ]
    tasks = [Text(f"{'Task':<{width - 22}} {'CPU':>10} {'Memory':>10}", "bold blue"), *tasks] if tasks else []
    gauges = 2 if is_node else 1
    room = min(24, (height - len(tasks) - bool(tasks) - 3) // 2 - gauges)
    lines: list[Text] = []
    for at, (name, source, unit, style) in enumerate(
        (("CPU", "cpu", hertz, "cyan"), ("Memory", "memory", megabytes, "magenta"))
    ):
        used, reserved = last[at], row[source]
        if is_node:
            lines.append(Text.assemble((name, "bold"), (f"  {unit(row.get(f'{source}_total', 0))}", "dim")))
            lines += [
                charts.gauge("reserved", reserved, "", width),
                charts.gauge("in use  ", used, "", width),
            ]
        else:
            amounts = f"  {f'{unit(used)} of ' if history else ''}{unit(reserved)} reserved"
            lines.append(Text.assemble((name, "bold"), (amounts, "dim")))
            lines.append(charts.gauge("in use", 100 * used / max(1, reserved) if history else -1, "", width))
        values = [each[at] for each in history]
        # most tasks use a small part of their reservation, which would make a flat line
        peak = max(values, default=0)
        top = 100 if is_node else max(peak, min(reserved, 2 * peak))
        drawn = charts.chart(values, top, width, room, style)
        if room > 1 and top and not is_node and not drawn[0].plain[:12].strip():
            drawn[0] = Text().append(fit(unit(top), 12), "dim").append_text(drawn[0][12:])
        lines += drawn
        lines += [Text()] if at == 0 or tasks else []
    return lines + tasks


class Details(Horizontal):
    """On the left the usage, the health or the cells of the row, on the right what a command says about its object."""

    DEFAULT_CSS = """
    Details { height: 1fr; }
    Details #facts { width: 34%; min-width: 36; max-width: 64; }
    Details.alone #facts { width: 1fr; max-width: 100%; }
    Details.alone #preview, Details.text #facts { display: none; }
    """
    app: Host  # type: ignore[assignment]

    def __init__(self) -> None:
        super().__init__()
        self._table = ""
        self._row: Row | None = None
        self._target: Mapping[str, str] = {}
        #: the lines of the status command, and of `job why`.
        self._preview: Sequence[Entry] = ()
        self._why: Sequence[Entry] = ()
        self._index = -1
        self._is_reading = False
        #: the panels still show the row before, until the cursor rests.
        self._is_moving = False
        self._panels = Panel(self._left, "facts"), Panel(self._right, "preview")

    def compose(self) -> ComposeResult:
        """Both panels."""
        yield from self._panels

    def on_mount(self) -> None:
        """Keep the preview up to date."""
        self.set_interval(READ_S, self._read_if_stale)

    def show(self, table: str, row: Row | None) -> None:
        """Preview this row. Another row is shown when the cursor rests, so that scrolling stays fast."""
        target = target_of(table, row or {})
        is_other = (row is None) != (self._row is None) or command_for(target) != command_for(self._target)
        is_other |= target.get("namespace") != self._target.get("namespace")
        self._table, self._row, self._target = table, row, target
        if is_other:
            self._preview, self._why, self._is_reading, self._is_moving = (), (), True, True
            self.run_worker(self._read_after_rest, exclusive=True)  # type: ignore[arg-type]
        elif not self._is_moving:
            self._panels[0].redraw()

    def on_resize(self) -> None:
        """There may be room for more or fewer panels."""
        self._choose_panels()

    def _choose_panels(self) -> None:
        is_narrow, has_text = self.screen.size.width < _WIDTH_MIN, bool(command_for(self._target))
        has_usage = self._row is not None and is_measurable(self._row)
        self.set_class(not has_text or (is_narrow and has_usage), "alone")
        self.set_class(has_text and (is_narrow or self._table in _TEXT_ONLY) and not has_usage, "text")

    def _read_if_stale(self) -> None:
        app = self.app
        is_seen = self.display and app.page is self.screen and not (app.is_paused or app.lost)
        if is_seen and self._index != app.index and not self._is_reading:
            self._is_reading = True
            self.run_worker(self._read, exclusive=True)  # type: ignore[arg-type]

    async def _read_after_rest(self) -> None:
        await asyncio.sleep(REST_S)
        self._is_moving = False
        self._choose_panels()
        for panel in self._panels:
            panel.redraw()
        await self._read()

    async def _read(self) -> None:
        target, row, self._index = self._target, self._row or {}, self.app.index
        why = await self._report(("job", "why", "--", target["job"])) if target.get("kind") == "job" else []
        status = await self._report(command_for(target)) if command_for(target) else []
        if target.get("kind") == "alloc" and row.get("status") in ("failed", "restarting", "pending"):
            # the cause would be below the edge of the panel
            status = starting_at(status, "Recent Events")
        self._why, self._preview = ([*islice(entries(each), _LINES_MAX)] for each in (why, status))
        self._is_reading = False
        for panel in self._panels:
            panel.redraw()

    async def _report(self, command: Sequence[str]) -> Report:
        try:
            return await self.app.runner.report(command, self._target.get("namespace", ""))
        except EncampError as error:
            return [Styled(str(error), "yellow")]

    @property
    def _title(self) -> str:
        row = self._row or {}
        name = str(row.get("name") or row.get("job") or row.get("id", "Details"))
        return qualified(name, row.get("namespace", ""))

    def _left(self, width: int, height: int) -> tuple[str, Sequence[Text]]:
        row = self._row
        if row is None:
            return self._title, [Text("nothing is selected", "dim")]
        if is_measurable(row):
            return self._title, usage(row, self.app.meter, width, height)
        if self._table != "jobs":
            return self._title, facts(self._table, row, self.app.now_ns(), width)
        bar = [Text(*progress(row["running"], row["wanted"], width - 12)), Text()] if row["wanted"] else []
        return self._title, bar + [part for line in self._why for part in wrapped(line.text, width)]

    def _right(self, width: int, height: int) -> tuple[str, Sequence[Text]]:
        lines = self._preview or [Entry(Text("loading ...", "dim"))]
        if not self.has_class("text"):
            return "Status", arranged(lines, width)
        return self._title, arranged([*self._why, *[Entry(Text())] * bool(self._why), *lines], width)
