"""Output: the text of a command, kept up to date."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import aclosing
from typing import Any, Literal, NamedTuple

from rich.text import Text
from textual.worker import Worker

from daemon.cli.terminal.text import Report, Styled, render
from daemon.model.errors import DeadlineExceeded, EncampError, NotFound, NotLeader, Unavailable
from daemon.model.suggestions import in_namespace
from tui.commands import Failed
from tui.host import Host
from tui.layout import arranged, entries, starting_at
from tui.lines import Lines

#: seconds between two readings of a text that may have changed.
READ_S = 1.5


class Pane(NamedTuple):
    """One tab: a table, the output of a command, or a fixed text."""

    title: str
    table: str = ""
    #: what belongs to the spec of the table: job, node, sort, ...
    spec: Mapping[str, Any] = {}
    command: tuple[str, ...] = ()
    #: when the command runs again: after the cluster has changed; always, because it measures; never, because it goes
    #: on and its lines are shown as they come.
    again: Literal["changed", "always", "never"] = "changed"
    #: seconds between two runs, at least.
    every_s: float = READ_S
    text: str = ""
    #: sentences, which are wrapped.
    is_prose: bool = False
    #: the end stays visible.
    follows: bool = False
    #: the command for when the first one finds nothing.
    fallback: tuple[str, ...] = ()
    #: a job file, with syntax colours.
    is_code: bool = False
    #: the section with this heading, and those after it, come first.
    section: str = ""
    #: arranges a fixed text for a width.
    lay_out: Callable[[Sequence[Text], int], list[Text]] | None = None


class Output(Lines):
    """The text of one pane."""

    app: Host  # type: ignore[assignment]

    def __init__(self, pane: Pane, namespace: str) -> None:
        super().__init__(follows=pane.follows)
        self.pane = pane
        self.wraps, self.is_code = pane.is_prose, pane.is_code
        self.lay_out = pane.lay_out
        self.placeholder = "no output yet" if pane.again == "never" else ""
        self._namespace = namespace
        self._reading: Worker[None] | None = None
        #: index of the cluster's state when the text was read; None: it must be read again.
        self._index: int | None = None

    def on_mount(self) -> None:
        self.show(self.pane.text)
        self.restart()
        if self.pane.command and self.pane.again != "never":
            self.set_interval(self.pane.every_s, self.refresh_if_stale)

    def restart(self) -> None:
        """Run the command now."""
        if self.pane.command:
            work = self._follow if self.pane.again == "never" else self._read
            self._reading = self.run_worker(work, exclusive=True)

    def refresh_if_stale(self) -> None:
        """Read the text again if it may have changed, and somebody can see it."""
        app = self.app
        is_busy = self._reading is not None and not self._reading.is_finished
        if is_busy or self.pane.again == "never" or app.page is not self.screen or app.is_paused or app.lost:
            return
        if self.pane.again == "always" or self._index != app.index:
            self.restart()

    async def _report(self) -> Report:
        try:
            return await self.app.runner.report(self.pane.command, self._namespace)
        except NotFound:
            if not self.pane.fallback:
                raise
            return await self.app.runner.report(self.pane.fallback, self._namespace)

    async def _read(self) -> None:
        self._index = self.app.index
        try:
            report = starting_at(await self._report(), self.pane.section)
        except Failed as error:
            report = [*error.report] or [str(error)]
        except (Unavailable, DeadlineExceeded, NotLeader) as error:
            # what was read before is worth more than the error alone
            self._index = None
            self.show_problem(str(error))
            return
        except EncampError as error:
            report = [Styled(in_namespace(str(error), self._namespace), "red")]
        if not self.is_code:
            lines = list(entries(report))
            self.lay_out = lambda _, width: arranged(lines, width)
        # what the user copies is what the command prints
        self.show("\n".join(render(report)))

    def take(self, lines: list[str]) -> bool:
        """Show lines of a command that goes on. Returns whether more are wanted."""
        self.add(lines)
        return True

    async def _follow(self) -> None:
        self.show("")
        async with aclosing(self.app.runner.follow(self.pane.command, self._namespace)) as batches:
            async for lines in batches:
                if not self.take(lines):
                    break
        if not self.plain:
            self.add(["\x1b[2mno output\x1b[0m"])
