"""The page with the output of tasks, in the order of time.

Theory: `job grep` has the nodes search, and prints the result with its gaps as JSON. Each change of the text, the
period or the output runs it again. A line above the result says what it covers.
"""

import asyncio
import json
import os
import re
from collections import deque
from collections.abc import Mapping
from contextlib import aclosing
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

import click
from rich.text import Text
from textual.binding import BindingType
from textual.message import Message
from textual.widget import Widget
from textual.widgets import Static

from daemon.api.allocs import ALLOC_GET
from daemon.api.log_search import GapCause
from daemon.api.views import ViewSpec
from daemon.cli.durations import SINCE
from daemon.cli.terminal.text import clean
from daemon.model.errors import EncampError
from daemon.model.monitoring.log_lines import without_controls
from daemon.model.tasks import TaskState
from tui.actions import bindings_of
from tui.dialogs import Ask, Menu
from tui.lines import KEPT
from tui.output import Output, Pane
from tui.page import Page
from tui.page_view import NO_ROWS

#: the newest lines that a search asks for.
LAST_LINES = 2000
_AGAIN_S = 3.0
_TIME_OF_DAY = re.compile(r"\d\d?:\d\d(:\d\d)?")
_AGES = ("1m", "5m", "15m", "1h", "6h", "24h")


class Period(NamedTuple):
    """0 is an open end."""

    name: str = ""
    since_ns: int = 0
    until_ns: int = 0


def previous_attempt(state: TaskState) -> tuple[int, int] | None:
    """From when until when the attempt before the last restart ran; 0 is open. None without a restart. Pure."""
    # a process writes before its `Started` event, and the node reads its last lines after its end
    edges, restart_ns = [0], 0
    for event in state.events:
        if event.type == "Restarting":
            restart_ns = event.time_ns
        elif event.type == "Started" and restart_ns:
            edges.append((restart_ns + event.time_ns) // 2)
            restart_ns = 0
    if restart_ns:
        return edges[-1], 0
    return (edges[-2], edges[-1]) if len(edges) > 1 else None


class Log(Output):
    """The result of a search."""

    class Changed(Message):
        """`coverage` may say something else."""

    def __init__(self, pane: Pane, namespace: str, *, has_labels: bool) -> None:
        super().__init__(pane, namespace)
        self.has_times = True
        #: what is said when everything was searched, and nothing found.
        self.nothing = ""
        self._has_labels = has_labels
        self._kept: deque[dict[str, Any]] = deque(maxlen=KEPT)
        self._gaps: list[dict[str, Any]] = []
        #: what the command has printed besides its result.
        self._errors: list[str] = []
        self._is_loaded = self._has_dropped = False

    async def _follow(self) -> None:
        """A search that has worked once is repeated when it breaks off, as when its server is lost."""
        await self._search_once()
        if not self._is_loaded:
            return
        while self._errors:
            self._errors = [*self._errors[-1:], "The search will be repeated."]
            self.post_message(self.Changed())
            await asyncio.sleep(_AGAIN_S)
            if not self.app.lost:
                await self._search_once()

    async def _search_once(self) -> None:
        self._kept.clear()
        self._gaps, self._errors = [], []
        self._is_loaded = self._has_dropped = False
        self.placeholder = "loading…"
        self.redraw()
        async with aclosing(self.app.runner.follow(self.pane.command, self._namespace)) as batches:
            async for lines in batches:
                self.take(lines)
        if not self._is_loaded:
            self._errors, self.placeholder = self._errors or ["The search has ended early."], ""
            self.redraw()

    def take(self, lines: list[str]) -> bool:
        """Keep the frames. The past is drawn once it is complete."""
        fresh = []
        for line in lines:
            try:
                frame = json.loads(line)
            except ValueError:
                self._errors = [*self._errors[-2:], click.unstyle(line)[:300]]
                continue
            fresh += frame["Lines"]
            self._gaps += frame["Gaps"]
            self._has_dropped |= len(self._kept) + len(frame["Lines"]) > KEPT
            self._kept += frame["Lines"]
            if frame["SearchedLogs"] is not None:
                self._is_loaded, fresh = True, list(self._kept)
        if self._is_loaded:
            is_partial = self._gaps or self._errors
            self.placeholder = "nothing in the part that was searched" if is_partial else self.nothing
            if fresh or not self._kept:
                self.add(list(map(self._shown, fresh)))
        self.post_message(self.Changed())
        return True

    def redraw(self) -> None:
        """Show the kept lines again."""
        self.show("")
        self.add(list(map(self._shown, self._kept)))
        self.post_message(self.Changed())

    @property
    def coverage(self) -> list[str]:
        """Why the result is partial; nothing if it is whole."""
        gaps = [gap for gap in self._gaps if gap["Cause"] != GapCause.LINE_LIMIT]
        reasons = [
            gap["Message"] + (f" from before {self.moment(gap['Before'])}" if gap["Before"] else "")
            for gap in gaps
        ]
        if self._kept and (self._has_dropped or len(gaps) < len(self._gaps)):
            reasons.insert(
                0, f"the newest {len(self._kept):,} lines, since {self.moment(self._kept[0]['Time'])}"
            )
        summary = [f"Partial: {'; '.join(reasons)}"] if reasons else []
        return [*self._errors, *summary]

    def moment(self, time_ns: int, timespec: str = "seconds") -> str:
        """The time of day, after its date unless that is today."""
        moment = datetime.fromtimestamp(time_ns // 10**6 / 1000, self.app.zone)
        today = datetime.fromtimestamp(self.app.now_ns() // 10**9, self.app.zone).date()
        clock = moment.time().isoformat(timespec)
        return clock if moment.date() == today else f"{moment:%m-%d} {clock}"

    def _shown(self, line: dict[str, Any]) -> str:
        text: str = line["Text"]
        if line["Type"] == "stderr":
            text = "\x1b[33m" + text.replace("\x1b[0m", "\x1b[0;33m")
        if self._has_labels:
            text = f"\x1b[36m{line['AllocID'][:8]}/{clean(line['Task'])}\x1b[0m {text}"
        if self.has_times:
            text = f"\x1b[2m{self.moment(line['Time'], 'milliseconds')}\x1b[0m {text}"
        return text


class LogsPage(Page):
    """Of one task, or of all tasks of a job or a group."""

    BINDINGS: ClassVar[list[BindingType]] = bindings_of("logs")
    DEFAULT_CSS = "LogsPage #coverage { height: auto; max-height: 5; display: none; }"
    place = "logs"

    def __init__(self, title: str, target: Mapping[str, str], task: str = "") -> None:
        """`task`: of the target's allocation; "": the whole job, or the target's group."""
        super().__init__(title, [Pane(title, again="never", follows=True)], target)
        self._task_name = task
        self._group = target.get("group", "") if target.get("kind") in ("job", "group") else ""
        self._output = ""
        self._period = Period()
        #: while the previous attempt is shown: its allocation.
        self._previous = ""
        self._coverage = Static(id="coverage")
        self._lines = Log(self.panes[0], target.get("namespace", ""), has_labels=not task)
        self._prepare()

    def body(self) -> Widget:
        return self._lines

    def on_mount(self) -> None:
        self.query_one("#main").mount(self._coverage, before=self._body)

    def on_log_changed(self) -> None:
        """Say above the lines why they are not all."""
        said = self._lines.coverage
        self._coverage.display = bool(said)
        self._coverage.update(Text("\n".join(map(clean, said)), "yellow"))

    def begin(self) -> None:
        """The stream gives the frame only."""
        self.app.stream.subscribe(NO_ROWS)
        self.draw()

    def subscribe(self, spec: ViewSpec) -> None:
        """The nodes search again."""
        self.spec = spec
        self._lines.mark("" if spec.invert else spec.search)
        self._read_again()

    def _search(self, *options: str) -> tuple[str, ...]:
        """The command for what the user has chosen."""
        chosen = {
            "-group": self._group,
            "-alloc": self._task_name and (self._previous or self.subject["alloc"]),
            "-task": self._task_name,
            "-since": _iso(self._period.since_ns),
            "-until": _iso(self._period.until_ns),
        }
        words = [word for name, value in chosen.items() if value for word in (name, value)]
        words += filter(None, [self._output, "-invert" if self.spec.invert else ""])
        return ("job", "grep", *options, *words, "--", self.subject["job"], clean(self.spec.search))

    def _prepare(self) -> None:
        log, command = self._lines, self._search("-json", "-f", "-n", str(LAST_LINES))
        log.pane, log.follows = log.pane._replace(command=command), True
        absent = "no output in this period" if self._period.name else "no output yet"
        log.nothing = "no line matches" if self.spec.search else absent
        notes = [self._group and f"group {self._group}", self._period.name, self._output.removeprefix("-")]
        self._note = clean(", ".join(filter(None, notes))) or "stdout and stderr"

    def _read_again(self) -> None:
        self._prepare()
        self._lines.restart()
        self.draw()

    def action_output(self) -> None:
        """Both outputs, then only one of them."""
        self._output = {"": "-stdout", "-stdout": "-stderr", "-stderr": ""}[self._output]
        self._read_again()

    def action_timestamps(self) -> None:
        """Show or hide the times."""
        self._lines.has_times = not self._lines.has_times
        self._lines.redraw()

    def action_since(self) -> None:
        """Choose the period."""
        choices = [(age, f"the last {age}") for age in _AGES]
        choices += [("today", "today"), ("yesterday", "yesterday"), ("other", "another period…")]
        self.app.push_screen(
            Menu("Show", [*choices, ("all", "all that the nodes have kept")]), self._choose_period
        )

    def _choose_period(self, choice: str | None) -> None:
        now = datetime.fromtimestamp(self.app.now_ns() // 10**9, self.app.zone)
        today = now.replace(hour=0, minute=0, second=0)
        yesterday = today - timedelta(days=1)
        if choice == "other":
            example = f"{yesterday:%Y-%m-%d} 14:00 to {yesterday:%Y-%m-%d} 15:00"
            self.app.push_screen(
                Ask("Period", "Times, or ages as in: 3h to 2h", example, select=False), self._type_period
            )
        elif choice == "yesterday":
            self._show_period(Period(choice, _ns(yesterday), _ns(today)))
        elif choice == "today":
            self._show_period(Period(choice, _ns(today)))
        elif choice == "all":
            self._show_period(Period())
        elif choice:
            self._type_period(choice)

    def _type_period(self, typed: str | None) -> None:
        if not typed:
            return
        since, _, until = typed.partition(" to ")
        try:
            since_ns, until_ns = (self._time_ns(end.strip()) for end in (since, until))
        except click.BadParameter as error:
            self.app.toast(error.message, is_error=True)
            return
        begin = self._lines.moment(since_ns)
        name = f"{begin} to {self._lines.moment(until_ns)}" if until_ns else f"since {begin}"
        self._show_period(Period(name, since_ns, until_ns))

    def _time_ns(self, typed: str) -> int:
        """A time without a date is of today. Raises: BadParameter."""
        if _TIME_OF_DAY.fullmatch(typed):
            now = datetime.fromtimestamp(self.app.now_ns() // 10**9, self.app.zone)
            hour, _, rest = typed.partition(":")
            typed = f"{now.date()}T{hour:0>2}:{rest}{now:%z}"
        return SINCE.convert(typed or 0, None, None)

    def _show_period(self, period: Period, previous: str = "") -> None:
        self._period, self._previous = period, previous
        if self.is_open:
            self._read_again()

    def action_save_logs(self) -> None:
        """Write all lines of the search to a file, also those beyond the limit of this page."""

        def chosen(name: str | None) -> None:
            if name:
                self.run_worker(partial(self._save, name), group="save")  # type: ignore[arg-type]

        usual = self.subject["job"].replace("/", "-") + ".log"
        self.app.push_screen(Ask("Save", "A new file for all lines of this search and period", usual), chosen)

    async def _save(self, name: str) -> None:
        lines = self.app.runner.follow(
            self._search("-timestamps"), self.subject.get("namespace", ""), check=True
        )
        outcome, is_saved = f"{name} is incomplete, because its page was closed", False
        self.app.toast(f"saving {name}; keep this page open")
        try:
            with open(Path(name).expanduser(), "xb", opener=partial(os.open, mode=0o600)) as file:
                async with aclosing(lines):
                    async for batch in lines:
                        file.write(without_controls("\n".join([*batch, ""]).encode()))
            outcome, is_saved = f"saved {name}; a warning in it names any gap", True
        except (OSError, RuntimeError, ValueError) as error:
            outcome = f"cannot write {name}: {getattr(error, 'strerror', error)}; choose another name"
        except EncampError as error:
            outcome = f"{name} is incomplete: {error}"
        finally:
            self.app.toast(outcome, is_error=not is_saved)

    def action_previous(self) -> None:
        """The attempt before the last restart or rescheduling, or the current one again."""
        if not self._task_name:
            self.app.toast("the logs of a job include its earlier attempts")
        elif self._previous:
            self._show_period(Period())
        else:
            self.run_worker(self._find_previous, group="previous", exclusive=True)  # type: ignore[arg-type]

    async def _find_previous(self) -> None:
        try:
            found = await self.app.runner.ask(ALLOC_GET, self.subject["namespace"], id=self.subject["alloc"])
        except EncampError as error:
            self.app.toast(str(error), is_error=True)
            return
        alloc = found.allocation
        if times := previous_attempt(alloc.task_states.get(self._task_name, TaskState())):
            self._show_period(Period("previous attempt", *times), alloc.id)
        elif alloc.previous_allocation:
            self._show_period(Period("previous attempt"), alloc.previous_allocation)
        else:
            self.app.toast("this is the first attempt")


def _ns(moment: datetime) -> int:
    return int(moment.timestamp()) * 10**9


def _iso(time_ns: int) -> str:
    return datetime.fromtimestamp(time_ns / 1e9, UTC).isoformat() if time_ns else ""
