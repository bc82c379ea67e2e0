"""The page of a typed command. It only shows the command's output, so reloading or leaving it changes nothing."""

from collections.abc import Sequence
from typing import ClassVar

from textual.binding import BindingType
from textual.widget import Widget

from daemon.cli.registry import ALIASES
from daemon.cli.terminal.text import clean
from daemon.model.errors import EncampError
from tui.actions import bindings_of
from tui.dialogs import Menu
from tui.host import Host
from tui.lines import Lines
from tui.output import Pane
from tui.page import Page
from tui.page_view import PageView
from tui.runs import Run

#: they change nothing, and may never end, so they end with their page.
_FOLLOWERS = ("job logs ", "alloc logs ", "alloc fs ", "monitor ", "operator audit ")
_TITLE_MAX = 40


class _RunLines(Lines):
    def __init__(self, run: Run) -> None:
        super().__init__(follows=run.is_prose)
        self._shown_run = run
        self.wraps = run.is_prose

    def on_mount(self) -> None:
        self._shown_run.listeners.append(self._take)
        self._take(list(self._shown_run.lines))

    def on_unmount(self) -> None:
        if self._take in self._shown_run.listeners:
            self._shown_run.listeners.remove(self._take)

    def _take(self, lines: list[str]) -> None:
        self.placeholder = "no output" if self._shown_run.result else "no output yet"
        self.add(lines)
        self.query_ancestor(PageView).draw()


class RunPage(Page):
    """Its title has the result."""

    BINDINGS: ClassVar[list[BindingType]] = bindings_of("command")
    place = "command"

    def __init__(self, run: Run) -> None:
        self._shown_run = run
        super().__init__(run.title, [Pane(run.title)], {"namespace": run.namespace})

    def body(self) -> Widget:
        return _RunLines(self._shown_run)

    def titles(self, pages: Sequence[PageView]) -> list[str]:
        """The result comes first, because a long title is cut off."""
        return [f"{self._shown_run.result or 'running'}: {self.heading}"]

    def action_interrupt(self) -> None:
        run = self._shown_run
        if not run.result:
            question = f"Interrupt `{_short(run)}`? It may leave its work half done."
            self.app.confirm(question, lambda yes: run.interrupt() if yes else None)


def start(app: Host, argv: Sequence[str]) -> None:
    """Run a typed command, and show its page."""
    line = " ".join([ALIASES.get(argv[0], argv[0]), *argv[1:]])
    namespace = _namespace_on_screen(app, argv)
    if f"{line} ".startswith(_FOLLOWERS):
        app.push_screen(
            Page(line, [Pane(line, command=tuple(argv), again="never")], {"namespace": namespace})
        )
    else:
        show(app, argv, namespace, is_prose=False)


def show(app: Host, argv: Sequence[str], namespace: str, secret: str = "", *, is_prose: bool = True) -> None:
    """Run a command to its end, and show its page. `secret`: its standard input."""
    try:
        run = app.runs.add(argv, namespace)
    except EncampError as error:
        app.toast(str(error), is_error=True)
        return
    run.is_prose = is_prose
    page = RunPage(run)

    async def work() -> None:
        try:
            await run.execute(app.runner, secret)
        except EncampError as error:
            # a page with output says it already, and the message would cover its last lines
            if app.page is not page or not run.lines:
                app.toast(clean(f"{run.result}: {_short(run)}: {error}"), is_error=True)
        else:
            if app.page is not page:
                app.toast(f"done: {_short(run)}")

    app.push_screen(page)
    app.run_worker(work(), group="actions")


def _namespace_on_screen(app: Host, argv: Sequence[str]) -> str:
    """That of the page's object, or of the selected row if the command names it. "": the usual one."""
    page = app.page
    if not isinstance(page, PageView) or any(
        word.lstrip("-").partition("=")[0] == "namespace" for word in argv
    ):
        return ""
    is_named = not set(argv[1:]).isdisjoint(page.target.values())
    return (page.target if is_named else page.subject).get("namespace", "")


def choose(app: Host) -> None:
    """Go back to the page of an earlier command."""
    runs = {str(number): run for number, run in enumerate(app.runs.all)}
    if not runs:
        app.toast("no command has run yet; `:` runs one")
        return

    def chosen(id_: str | None) -> None:
        if id_:
            app.push_screen(RunPage(runs[id_]))

    choices = [(id_, f"{run.result or 'running'}: {_short(run)}") for id_, run in runs.items()]
    app.push_screen(Menu("Commands", choices), chosen)


def _short(run: Run) -> str:
    return clean(run.title if len(run.title) <= _TITLE_MAX else f"{run.title[:_TITLE_MAX]}…")
