"""Page: one screen, with the keys that all pages have."""

from typing import ClassVar

from msgspec.structs import replace
from textual.binding import BindingType
from textual.events import Key
from textual.widgets import Input

from daemon.api.views import ViewSpec
from daemon.cli.registry import TABLE
from tui.actions import ACTIONS, bindings_of, is_about, is_permitted
from tui.grid import Grid
from tui.lines import Lines
from tui.output import Output
from tui.page_view import PageView
from tui.usage import MEASURED


class Page(PageView):
    """Subclasses put other widgets into `body`."""

    BINDINGS: ClassVar[list[BindingType]] = bindings_of("")

    # ---- keys of all pages ----

    def on_key(self, event: Key) -> None:
        """A key of the help that does nothing here says why."""
        keymap = self.app.own_keys
        meant = [
            action
            for action in ACTIONS
            if (action.needs or action.capability)
            and event.key in keymap.get(action.id, action.keys).split(",")
        ]
        if not meant or self.prompt.kind or event.key in self.active_bindings:
            return
        target = self.target
        action = next((action for action in meant if not action.needs or is_about(action, target)), None)
        if action is None:
            why = "does not apply to what is selected" if target else "needs a selected object"
        elif action.changes and self.app.read_only:
            why = "is not available in read-only mode"
        elif not is_permitted(action, self.app.frame, target.get("namespace", "") if action.needs else None):
            why = f"needs {action.capability.replace(' ', ' and ').replace('|', ' or ')}, which your token lacks"
        else:
            why = "does not apply to this job at present"
        self.app.toast(f"{event.character if event.is_printable else event.key} {why}")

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
            self.app.quit()

    def action_reload(self) -> None:
        """Read everything again."""
        if isinstance(self.content, Output):
            self.content.restart()
        self.begin()

    async def action_next_tab(self) -> None:
        await self._switch_tab(1)

    async def action_previous_tab(self) -> None:
        await self._switch_tab(-1)

    async def _switch_tab(self, step: int) -> None:
        if len(self.panes) > 1:
            self.active = (self.active + step) % len(self.panes)
            # timers and frames arrive during each await, and must find the content and the spec of the new tab
            self._note, self._serial, self.spec = "", -1, ViewSpec()
            self.content = self.body()
            removal = self._body.remove_children()
            await self._body.mount(self.content)
            await removal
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
        sources = ["", *(column.source for column in grid.columns if column.source != "cpu_trend")]
        at = sources.index(self.spec.sort) if self.spec.sort in sources else 0
        chosen = sources[(at + step) % len(sources)]
        self.subscribe(replace(self.spec, sort=chosen, start=0, key=grid.key))
        self.draw()

    def action_sort_by_usage(self) -> None:
        """The largest users of CPU first, then those of memory."""
        if self.grid is not None and any(column.source in MEASURED for column in self.grid.columns):
            source = "memory_used" if self.spec.sort == "cpu_used" else "cpu_used"
            self.subscribe(replace(self.spec, sort=source, reverse=True, start=0))
            self.grid.forget_cursor()
            self.draw()

    def action_reverse(self) -> None:
        """The other way round."""
        if self.grid is not None:
            self.subscribe(replace(self.spec, reverse=not self.spec.reverse, start=0, key=self.grid.key))

    def action_invert(self) -> None:
        """Show what does not match the search."""
        if self.spec.search:
            self.subscribe(replace(self.spec, invert=not self.spec.invert, start=0))
            self.draw()

    def on_grid_needs(self, message: Grid.Needs) -> None:
        """Load other rows."""
        if message.start != self.spec.start and self.spec.sort not in MEASURED:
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
        self.prompt.open("search", "a regular expression", self.spec.search)

    def action_prompt(self) -> None:
        """Ask for a page or a command."""
        names = [*self.app.names(), *(entry.path for entry in TABLE if entry.target)]
        self.prompt.open("command", "a page or a command; tab completes it", known=names)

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
        elif self.place == "logs":
            self.subscribe(replace(self.spec, search=event.value))
        elif isinstance(found, Lines):
            found.search(event.value)
