"""The page with the output of tasks, in the order of time.

Theory: `job logs` and `alloc logs` merge the streams, and always print timestamps here. The page keeps their lines, so
that the filter and the timestamps change at once, without reading the logs again.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import ClassVar

from textual.binding import BindingType
from textual.widget import Widget

from daemon.api.allocs import ALLOC_GET
from daemon.api.views import ViewSpec
from daemon.model.errors import EncampError
from daemon.model.tasks import TaskState
from tui.actions import bindings_of
from tui.dialogs import Menu
from tui.formatting import pattern_of
from tui.lines import KEPT, styled_line
from tui.output import Output, Pane
from tui.page import Page
from tui.page_view import NO_ROWS

#: the commands colour the time of a line of stderr.
_STAMP = re.compile(
    r"(?P<stderr>\x1b\[33m)?"
    r"(?P<whole>\d{4}-\d\d-\d\dT(?P<clock>\d\d:\d\d:\d\d\.\d{3})(?:Z|[+-]\d\d:\d\d))"
    r"(?:\x1b\[0m)? "
)
_SINCE = ("1m", "5m", "15m", "1h", "6h", "24h")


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
    """The lines that match the filter."""

    def __init__(self, pane: Pane, namespace: str) -> None:
        super().__init__(pane, namespace)
        self.has_times = True
        #: later lines are left out; 0: none are.
        self.until_ns = 0
        self._kept: deque[str] = deque(maxlen=KEPT)
        self._filter = ViewSpec()

    def restart(self) -> None:
        """Read from the beginning."""
        self._kept.clear()
        super().restart()

    def take(self, lines: list[str]) -> bool:
        """Keep the lines, and show those that match."""
        wanted = [line for line in lines if not self.until_ns or _time_ns(line) < self.until_ns]
        self._kept.extend(wanted)
        self.add(self._shown(wanted))
        return len(wanted) == len(lines)

    def filter(self, spec: ViewSpec) -> None:
        """Show the kept lines again, with this search."""
        self._filter, self.placeholder = spec, "no line matches" if spec.search else "no output yet"
        self.show("")
        self.add(self._shown([*self._kept]))
        self.mark("" if spec.invert else spec.search)

    def _shown(self, lines: list[str]) -> list[str]:
        pattern, found = pattern_of(self._filter.search), []
        for line in lines:
            stamp = _STAMP.match(line)
            text = line[stamp.end() :] if stamp else line
            plain = styled_line(text).plain if self._filter.search and "\x1b" in text else text
            if not self._filter.search or bool(pattern.search(plain)) != self._filter.invert:
                if stamp and stamp["stderr"]:
                    text = "\x1b[33m" + text.replace("\x1b[0m", "\x1b[0;33m")
                found.append(f"\x1b[2m{stamp['clock']}\x1b[0m {text}" if stamp and self.has_times else text)
        return found


def _time_ns(line: str) -> int:
    stamp = _STAMP.match(line)
    try:
        return round(datetime.fromisoformat(stamp["whole"]).timestamp() * 1000) * 10**6 if stamp else 0
    except ValueError:
        return 0


class LogsPage(Page):
    """Of one task, or of all tasks of a job."""

    BINDINGS: ClassVar[list[BindingType]] = bindings_of("logs")
    place = "logs"

    def __init__(self, title: str, target: Mapping[str, str], task: str = "") -> None:
        """`task`: of the target's allocation; "": the whole job."""
        self._task_name, self._about = task, target
        self._output = self._since = ""
        #: while the previous attempt is shown: its allocation, and its start and end.
        self._previous: tuple[str, int, int] | None = None
        pane = Pane(title, command=self._command(), again="never", follows=True)
        super().__init__(title, [pane], target)
        self._lines = Log(pane, target.get("namespace", ""))
        self._note = "stdout and stderr"

    def body(self) -> Widget:
        return self._lines

    def begin(self) -> None:
        """The stream gives the frame only."""
        self.app.stream.subscribe(NO_ROWS)
        self.draw()

    def subscribe(self, spec: ViewSpec) -> None:
        """A search filters the lines."""
        self.spec = spec
        self._lines.filter(spec)
        self.draw()

    def _command(self) -> tuple[str, ...]:
        options = [*filter(None, [self._output]), "-f", "-timestamps"]
        alloc, begin_ns, end_ns = self._previous or (self._about.get("alloc", ""), 0, 0)
        since = datetime.fromtimestamp(begin_ns / 1e9, UTC).isoformat() if begin_ns else self._since
        options += ["-since", since] if since else []
        # the lines of the current attempt must not use up the limit
        options += [] if end_ns else ["-n", "5000" if since else "1000" if self._task_name else "200"]
        if self._task_name:
            return ("alloc", "logs", *options, "-task", self._task_name, alloc)
        return ("job", "logs", *options, *(["-all"] if self._previous else []), "--", self._about["job"])

    def _read_again(self) -> None:
        log = self._lines
        log.pane, log.follows = log.pane._replace(command=self._command()), True
        log.until_ns = self._previous[2] if self._previous else 0
        log.restart()
        notes = [self._output.removeprefix("-") or "stdout and stderr", self._since and f"last {self._since}"]
        if self._previous:
            notes.append("previous attempt" if self._task_name else "with terminated allocations")
        self._note = ", ".join(filter(None, notes))
        self.draw()

    def action_output(self) -> None:
        """Both outputs, then only one of them."""
        self._output = {"": "-stdout", "-stdout": "-stderr", "-stderr": ""}[self._output]
        self._read_again()

    def action_timestamps(self) -> None:
        """Show or hide the times."""
        self._lines.has_times = not self._lines.has_times
        self.subscribe(self.spec)

    def action_since(self) -> None:
        """Choose how far back the lines go."""

        def chosen(since: str | None) -> None:
            if since:
                self._since, self._previous = since if since in _SINCE else "", None
                self._read_again()

        choices = [*((each, f"the last {each}") for each in _SINCE), ("tail", "the last lines, of any age")]
        self.app.push_screen(Menu("Show", choices), chosen)

    def action_previous(self) -> None:
        """The attempt before the last restart or rescheduling, or the current one again."""
        self._since = ""
        if self._previous or not self._task_name:
            self._previous = None if self._previous else ("", 0, 0)
            self._read_again()
        else:
            self.run_worker(self._find_previous, group="previous", exclusive=True)  # type: ignore[arg-type]

    async def _find_previous(self) -> None:
        try:
            found = await self.app.runner.ask(ALLOC_GET, self._about["namespace"], id=self._about["alloc"])
        except EncampError as error:
            self.app.toast(str(error), is_error=True)
            return
        alloc = found.allocation
        if times := previous_attempt(alloc.task_states.get(self._task_name, TaskState())):
            self._previous = (alloc.id, *times)
        elif alloc.previous_allocation:
            self._previous = (alloc.previous_allocation, 0, 0)
        else:
            self.app.toast("this is the first attempt")
            return
        if self.is_open:
            self._read_again()
