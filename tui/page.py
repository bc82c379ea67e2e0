"""Page: one screen with its frame, its tabs, the search line, and the actions on the selected object."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import ClassVar

from msgspec.structs import replace
from rich.text import Text
from textual.app import ComposeResult
from textual.binding import BindingType
from textual.containers import Container
from textual.screen import Screen
from textual.widget import Widget
from textual.widgets import Input, Static

from daemon.api.views import ViewFrame, ViewSpec
from daemon.cli.registry import TABLE
from daemon.model.errors import EncampError
from tui import frame as draw
from tui.actions import ACTIONS, TAKE_TEXT, bindings_of, by_id, is_permitted
from tui.grid import MARGIN, Grid
from tui.host import Host
from tui.lines import Lines
from tui.output import Output, Pane
from tui.prompt import Prompt
from tui.tables import TABLES
from tui.targets import question_for, target_of

#: for pages that need only the frame around them.
NO_ROWS = ViewSpec(table="jobs", count=0)


class Page(Screen[None]):
    """Shows panes. Subclasses put other widgets into `body`."""

    #: otherwise the closed prompt would get the keys of pages without a table or text.
    AUTO_FOCUS = ""
    BINDINGS: ClassVar[list[BindingType]] = bindings_of("")
    DEFAULT_CSS = """
    Page { layout: vertical; }
    Page > Static { height: 1; }
    Page > .body { height: 1fr; }
    """
    app: Host  # type: ignore[assignment]
    #: the actions that only this page has, as the registry names their place.
    place: ClassVar[str] = ""

    def __init__(self, title: str, panes: Sequence[Pane], subject: Mapping[str, str] | None = None) -> None:
        """`subject`: the object that the page is about, by kind."""
        super().__init__()
        self.heading = title
        self.panes = tuple(panes)
        self.subject = dict(subject or {})
        self.active = 0
        self.spec = ViewSpec()
        self._serial = -1
        self._note = ""
        self.prompt = Prompt()

    # ---- layout ----

    def compose(self) -> ComposeResult:
        """The frame, and the first pane."""
        yield Static(id="head")
        yield Static(id="crumbs")
        if len(self.panes) > 1:
            yield Static(id="tabs")
        with Container(classes="body"):
            yield self.body()
        yield self.prompt
        yield Static(id="foot")

    def body(self) -> Widget:
        """The widget of the active pane."""
        pane = self.panes[self.active]
        return Grid(TABLES[pane.table]) if pane.table else Output(pane, self.subject.get("namespace", ""))

    def on_resize(self) -> None:
        """The frame depends on the width."""
        self.draw()

    def on_screen_resume(self) -> None:
        """The page is visible, for the first time or again."""
        (self.prompt if self.prompt.kind else self.content).focus()
        self.begin()

    def begin(self) -> None:
        """Look at what the active pane shows. The search and the order stay when the user comes back."""
        pane, found = self.panes[self.active], self.content
        if not pane.table:
            self.subscribe(NO_ROWS)
        elif self.spec.table == pane.table and self._serial >= 0:
            self.subscribe(self.spec)
        else:
            # jobs of other namespaces may have the same name
            namespace = self.subject.get("namespace", "") if "job" in pane.spec else ""
            wanted = {"count": 3 * MARGIN, "search": self.spec.search, **pane.spec}
            self.subscribe(ViewSpec(table=pane.table, namespace=namespace or self.app.namespace, **wanted))
        if isinstance(found, Output):
            found.refresh_if_stale()
        self.draw()

    @property
    def content(self) -> Widget:
        """The widget that shows the data."""
        return self.query_one(".body").children[0]

    @property
    def grid(self) -> Grid | None:
        """The table, if this is one."""
        found = self.content
        return found if isinstance(found, Grid) else None

    def subscribe(self, spec: ViewSpec) -> None:
        """Ask for rows."""
        self.spec = spec
        self._serial = self.app.stream.subscribe(spec)

    # ---- data ----

    def on_frame(self, frame: ViewFrame) -> None:
        """New data has come."""
        grid = self.grid
        if grid is not None and frame.serial == self._serial:
            self.show_rows(grid, frame)
        self.draw()

    def show_rows(self, grid: Grid, frame: ViewFrame) -> None:
        """Show the rows of a frame."""
        rows = [dict(zip(frame.columns, row, strict=False)) for row in frame.rows]
        note = frame.problem or ("nothing matches" if self.spec.search else "there is nothing here yet")
        grid.show_rows(rows, frame.start, frame.matching, frame.position, note)
        self._note = draw.counted(frame)

    def draw(self) -> None:
        """Write the frame again."""
        app, found = self.app, self.content
        if getattr(found, "is_old", None) is (not app.lost):
            found.is_old = bool(app.lost)  # type: ignore[attr-defined]
            found.refresh()
        if isinstance(found, Grid):
            found.order = self.spec.sort, self.spec.reverse
        head = draw.head(app.frame, app.lost, app.age_s, is_paused=app.is_paused, read_only=app.read_only)
        self.query_one("#head", Static).update(head)
        way = [each.heading for each in app.screen_stack if isinstance(each, Page)]
        crumbs = draw.crumbs(way, self._note, self.spec.search, inverted=self.spec.invert)
        self.query_one("#crumbs", Static).update(crumbs)
        if len(self.panes) > 1:
            self.query_one("#tabs", Static).update(
                draw.tabs([pane.title for pane in self.panes], self.active)
            )
        self.query_one("#foot", Static).update(self.foot())

    def foot(self) -> Text:
        """The last line."""
        found = self.content
        where = "grid" if isinstance(found, Grid) else "lines" if isinstance(found, Lines) else ""
        actions = [
            action
            for action in ACTIONS
            if action.foot
            and action.where in ("", where, self.place)
            # a log has enough keys of its own
            and not (self.place == "logs" and action.needs)
            and (action.id in TAKE_TEXT or self.check_action(action.id, ()))
        ]
        return draw.foot(actions, self.target, self.app.own_keys, self.size.width)

    # ---- the selected object ----

    @property
    def target(self) -> dict[str, str]:
        """The object that actions are about, by kind: that of the row, else that of the page."""
        grid = self.grid
        row = grid.selected if grid is not None else None
        return {**self.subject, **target_of(self.panes[self.active].table, row or {})}

    @property
    def targets(self) -> list[dict[str, str]]:
        """What a change is for: the marked rows, else the selected object."""
        grid = self.grid
        if grid is None or not grid.marked:
            return [self.target]
        return [target_of(self.panes[self.active].table, row) for row in grid.marked.values()]

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Whether a key does something here."""
        id_ = str(parameters[0]) if action == "run" and parameters else action
        id_ = f"page({parameters[0]!r})" if action == "page" and parameters else id_
        known = next((each for each in ACTIONS if each.id == id_), None)
        if known is None:
            return True
        if known.changes and self.app.read_only:
            return False
        if known.capability and not is_permitted(
            known,
            self.app.frame,
            self.target.get("namespace", "") if known.needs and self.is_mounted else None,
        ):
            return False
        if id_ in TAKE_TEXT:
            # where letters are text, these keys are text too
            return self.focused is None or not self.focused.check_consume_key("a", "a")
        if id_ == "next_tab":
            return len(self.panes) > 1
        if id_ == "choose" and self.grid is not None:
            return self.grid.selected is not None and bool(self.target)
        return not known.needs or bool(self.is_mounted and self.target.get(known.needs))

    async def action_run(self, id_: str) -> None:
        """Run the command of an action, after the question if there is one."""
        action, targets = by_id(id_), self.targets
        question = question_for(action, targets)

        async def work() -> None:
            output = ""
            for done, target in enumerate(targets):
                try:
                    argv = [arg.format(**target) for arg in action.command]
                    output = await self.app.runner.read(argv, target.get("namespace", ""))
                except EncampError as error:
                    before = f"{done} of {len(targets)} are done, then: " if len(targets) > 1 else ""
                    self.app.toast(f"{before}{error}", is_error=True)
                    return
            if self.is_attached and self.grid is not None:
                self.grid.action_unmark()
            last = output.strip().splitlines()[-1:] if len(targets) == 1 else []
            self.app.toast(last[0] if last else f"done: {action.label}")

        def answered(yes: bool | None) -> None:
            if yes:
                # it belongs to the application, so that it goes on when the page is closed
                self.app.run_worker(work(), group="actions")

        if question:
            self.app.confirm(question, answered)
        else:
            answered(True)

    # ---- keys of all pages ----

    def action_back(self) -> None:
        """Forget the marks, end the search, or go back."""
        if self.grid is not None and self.grid.marked:
            self.grid.action_unmark()
        elif self.spec.search:
            self.subscribe(replace(self.spec, search="", invert=False, start=0))
            self.draw()
        else:
            self.app.go_back()

    def action_leave(self) -> None:
        """Go back, as programs that show text do; end the program on the first page."""
        if len(self.app.screen_stack) > 2:
            self.app.go_back()
        else:
            self.app.exit()

    def action_reload(self) -> None:
        """Read everything again."""
        if isinstance(self.content, Output):
            self.content.restart()
        self.begin()

    async def action_next_tab(self) -> None:
        """The next tab."""
        await self._switch_tab(1)

    async def action_previous_tab(self) -> None:
        """The tab before."""
        await self._switch_tab(-1)

    async def _switch_tab(self, step: int) -> None:
        if len(self.panes) > 1:
            self.active = (self.active + step) % len(self.panes)
            body = self.query_one(".body")
            await body.remove_children()
            await body.mount(self.body())
            self._note, self._serial, self.spec = "", -1, ViewSpec()
            self.content.focus()
            self.begin()

    def action_next_sort(self) -> None:
        """Sort by the next column."""
        self._sort(1)

    def action_previous_sort(self) -> None:
        """Sort by the column before."""
        self._sort(-1)

    def _sort(self, step: int) -> None:
        grid = self.grid
        if grid is None:
            return
        sources = ["", *(column.source for column in grid.columns)]
        at = sources.index(self.spec.sort) if self.spec.sort in sources else 0
        chosen = sources[(at + step) % len(sources)]
        self.subscribe(replace(self.spec, sort=chosen, start=0, key=grid.key))
        self.draw()

    def action_reverse(self) -> None:
        """The other way round."""
        key = self.grid.key if self.grid is not None else ""
        self.subscribe(replace(self.spec, reverse=not self.spec.reverse, start=0, key=key))

    def action_invert(self) -> None:
        """Show what does not match the search."""
        if self.spec.search:
            self.subscribe(replace(self.spec, invert=not self.spec.invert, start=0))
            self.draw()

    def on_grid_needs(self, message: Grid.Needs) -> None:
        """Load other rows."""
        if message.start != self.spec.start:
            grid = self.grid
            self.subscribe(replace(self.spec, start=message.start, key=grid.key if grid is not None else ""))

    def on_grid_chosen(self, message: Grid.Chosen) -> None:
        """Open the selected row."""
        if self.grid is not None:
            self.open_row(self.grid)

    def open_row(self, grid: Grid) -> None:
        """Open the object of the row."""
        self.app.open(self.target)

    def action_copy(self) -> None:
        """Copy the id of the row, or the text."""
        found = self.content
        text = found.key if isinstance(found, Grid) else found.plain if isinstance(found, Lines) else ""
        self.app.copy_to_clipboard(text)
        self.app.toast(f"copied {text}" if len(text) < 60 else "copied the text")

    # ---- the prompt ----

    def action_search(self) -> None:
        """Ask what to search for."""
        self.prompt.open("search", "/ regular expression", self.spec.search)

    def action_prompt(self) -> None:
        """Ask for a page or a command."""
        names = [*self.app.names(), *(entry.path for entry in TABLE if entry.target)]
        self.prompt.open("command", ": page or command", known=names)

    def on_input_changed(self, event: Input.Changed) -> None:
        """A table shows the matches while one types."""
        if self.prompt.kind == "search" and self.panes[self.active].table and event.value != self.spec.search:
            self.subscribe(replace(self.spec, search=event.value, start=0))

    def on_input_submitted(self, event: Input.Submitted) -> None:
        """Search, or run the command."""
        kind, found = self.prompt.kind, self.content
        self.prompt.close()
        if kind == "command":
            self.app.execute(event.value.strip())
        elif isinstance(found, Lines):
            found.search(event.value)
