"""PageView: what one screen shows: its frame, its tabs, its rows, and the selected object."""

from collections.abc import Mapping, Sequence, Set
from functools import cached_property
from typing import ClassVar

from msgspec.structs import replace
from rich.text import Text
from textual.app import ComposeResult
from textual.containers import Container
from textual.events import Key
from textual.geometry import Offset
from textual.screen import Screen
from textual.suggester import SuggestFromList
from textual.widget import Widget
from textual.widgets import Input, Static

from daemon.api.views import ViewFrame, ViewSpec
from tui import frame as draw
from tui.actions import ACTIONS, TAKE_TEXT, WITH_INPUT, by_id, is_about, is_permitted
from tui.details import HEIGHT_MIN, LINES_MIN, Details
from tui.grid import MARGIN, Grid
from tui.host import Host
from tui.lines import Lines
from tui.output import Output, Pane
from tui.tables import TABLES, Row
from tui.targets import target_of
from tui.usage import CANDIDATES, MEASURED, by_usage
lazy from tui import changes
lazy from tui.volume_changes import change_volume

#: for pages that need only the frame around them.
NO_ROWS = ViewSpec(table="jobs", count=0)
_WITHOUT_DETAILS = ("", "files", "items", "snapshots", "groups", "inputs", "environment", "forwards")


class PageView(Screen[None]):
    """Shows panes. Subclasses put other widgets into `body`."""

    #: otherwise the closed prompt would get the keys of pages without a table or text.
    AUTO_FOCUS = ""
    DEFAULT_CSS = """
    PageView { layout: vertical; }
    PageView > Static { height: 1; }
    PageView #head, PageView #foot { background: $surface; }
    PageView .panel { border: round $secondary; border-title-color: $foreground; padding: 0 1; }
    PageView #tabs { height: 1; }
    PageView #main, PageView .body { height: 1fr; }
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
        self._drawn: dict[str, Text] = {}
        self.prompt = Prompt()
        self._body = Container(classes="body")
        #: the name of a main page; "" for others.
        self.name_in_menu = ""
        #: the actions that make no sense for its object at present.
        self.ruled_out: Set[str] = frozenset()

    # ---- layout ----

    def get_widget_and_offset_at(self, x: int, y: int) -> tuple[Widget | None, Offset | None]:
        """Until the next layout, Textual finds removed widgets, and crashes if a selection begins or ends in one."""
        widget, offset = super().get_widget_and_offset_at(x, y)
        if widget is None or not widget.is_attached:
            return None, None
        return widget, offset

    def compose(self) -> ComposeResult:
        """The frame around the main part."""
        yield Static(id="head")
        yield Static(id="ways")
        yield from self.compose_main()
        yield self.prompt
        yield Static(id="foot")

    def compose_main(self) -> ComposeResult:
        """The first pane in its panel, and the details."""
        with Container(id="main", classes="panel"):
            if len(self.panes) > 1:
                yield Static(id="tabs")
            with self._body:
                yield self.content
        yield Details()

    def body(self) -> Widget:
        """The widget of the active pane."""
        pane = self.panes[self.active]
        if not pane.table:
            return Output(pane, self.subject.get("namespace", ""))
        grid = Grid(TABLES[pane.table])
        grid.is_of_one_job = "job" in pane.spec
        return grid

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
            self._serial = self.app.stream.subscribe(self.text_spec)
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
    def text_spec(self) -> ViewSpec:
        """The rows that a pane with a text needs."""
        return NO_ROWS

    @cached_property
    def content(self) -> Widget:
        """The widget that shows the data. It also exists before it is mounted and after it is removed."""
        return self.body()

    @property
    def is_open(self) -> bool:
        """Whether the widgets of the frame are mounted. Textual removes them before it cancels a page's workers."""
        return self.is_mounted and self.is_running

    @property
    def grid(self) -> Grid | None:
        """The table, if this is one."""
        found = self.content
        return found if isinstance(found, Grid) else None

    def subscribe(self, spec: ViewSpec) -> None:
        """Ask for rows."""
        self.spec = spec
        if spec.sort in MEASURED:
            spec = replace(spec, sort=MEASURED[spec.sort], reverse=True, start=0, count=CANDIDATES)
        self._serial = self.app.stream.subscribe(spec)

    # ---- data ----

    def on_frame(self, frame: ViewFrame) -> None:
        """New data has come."""
        grid = self.grid
        if grid is not None and frame.serial == self._serial:
            self.show_rows(grid, frame)
        self.draw()

    def show_rows(self, grid: Grid, frame: ViewFrame) -> None:
        rows = [dict(zip(frame.columns, row, strict=False)) for row in frame.rows]
        note = frame.problem or ("nothing matches" if self.spec.search else "there is nothing here yet")
        self._note = draw.counted(frame)
        if self.spec.sort in MEASURED:
            rows_used = by_usage(
                [*map(self.app.meter.added_to, rows)], self.spec.sort, reverse=self.spec.reverse
            )
            grid.show_rows(rows_used, 0, len(rows), note=note)
            if len(rows) < frame.matching:
                self._note = f"the {len(rows)} largest reservations of {frame.matching:,}"
        else:
            grid.show_rows(rows, frame.start, frame.matching, frame.position, note)

    @property
    def selected(self) -> tuple[str, Row | None]:
        """The table and the row that the details are about."""
        return self.panes[self.active].table, self.grid.selected if self.grid is not None else None

    @property
    def measured(self) -> list[Row]:
        """The rows whose usage is shown, the selected one first."""
        grid = self.grid
        if grid is None or grid.selected is None:
            return []
        return [grid.selected, *(grid.rows if self.spec.sort in MEASURED else grid.visible_rows)]

    def show_usage(self) -> None:
        """New measurements have come."""
        if self.spec.sort in MEASURED and self.app.frame is not None:
            self.on_frame(self.app.frame)
        self.content.refresh()
        self.fit_panels()

    def on_grid_moved(self) -> None:
        """The details follow the cursor."""
        self.fit_panels()
        self.app.measure()

    def draw(self) -> None:
        """Write the frame again."""
        if not self.is_open:
            return
        app, found = self.app, self.content
        if getattr(found, "is_old", None) is (not app.lost):
            found.is_old = bool(app.lost)  # type: ignore[attr-defined]
            found.refresh()
        if isinstance(found, Grid):
            found.order = self.spec.sort, self.spec.reverse
        self.draw_frame()
        self.fit_panels()
        self.app.measure()

    @property
    def main_width(self) -> int:
        """Of the panel with the tabs, with its frame."""
        return self.size.width

    def draw_frame(self) -> None:
        """Write the lines and the title that have changed."""
        app, context = self.app, self.app.runner.settings.context
        pages = [each for each in app.screen_stack if isinstance(each, PageView)]
        texts = {
            "head": draw.head(app.frame, app.lost, app.age_s, is_paused=app.is_paused, read_only=app.read_only,
                              context=context, namespace=app.namespace, alerts=app.alerts),
            "ways": draw.ways(app.own_keys, self.size.width, pages[0].name_in_menu if pages else "", app.frame),
            "main": draw.crumbs(self.titles(pages), self._note, self.spec.search, inverted=self.spec.invert),
            "tabs": draw.tabs([pane.title for pane in self.panes], self.active, self.main_width - 4),
            "foot": self.foot(),
        }  # fmt: skip
        for id_, text in texts.items():
            if self._drawn.get(id_) != text and (id_ != "tabs" or len(self.panes) > 1):
                self._drawn[id_], widget = text, self.query_one(f"#{id_}")
                if isinstance(widget, Static):
                    widget.update(text, layout=False)
                else:
                    widget.border_title = text

    def titles(self, pages: Sequence[PageView]) -> list[str]:
        """The title of the main panel: the way to this page."""
        return [each.heading for each in pages]

    def fit_panels(self) -> None:
        """Show the details if there is room. They get the lines that a short table does not need."""
        (table, row), details, height = self.selected, self.query_one(Details), self.size.height
        # without the lines around the page
        room = height - 3
        needed = self.grid.count + 3 + (len(self.panes) > 1) if self.grid is not None else height
        lines = (
            min(max(needed, height // 4), room - max(13, height // 3))
            if height >= HEIGHT_MIN
            else max(needed, 7)
        )
        has_room = room - lines >= LINES_MIN and (height >= HEIGHT_MIN or row is not None)
        details.display = self.app.shows_details and has_room and table not in _WITHOUT_DETAILS
        self.query_one("#main").styles.height = lines if details.display else "1fr"
        if details.display:
            details.show(table, row)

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
        table, row = self.selected
        return {**self.subject, **target_of(table, row or {})}

    @property
    def targets(self) -> list[dict[str, str]]:
        """What a change is for: the marked rows, else the selected object."""
        grid = self.grid
        if grid is None or not grid.marked:
            return [self.target]
        namespace = {"namespace": self.subject["namespace"]} if "namespace" in self.subject else {}
        return [namespace | target_of(self.panes[self.active].table, row) for row in grid.marked.values()]

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Whether a key does something here."""
        id_ = str(parameters[0]) if action == "run" and parameters else action
        id_ = f"page({parameters[0]!r})" if action == "page" and parameters else id_
        known = next((each for each in ACTIONS if each.id == id_), None)
        if known is None:
            return True
        if id_ in self.ruled_out or (known.changes and self.app.read_only):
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
            return self.grid.selected is not None and self.panes[self.active].table not in (
                "servers",
                "members",
                "snapshots",
                "forwards",
            )
        return not known.needs or (self.is_mounted and is_about(known, self.target))

    def action_run(self, id_: str) -> None:
        """Run an action that changes something, after its questions."""

        def done() -> None:
            if self.grid is not None:
                self.grid.action_unmark()

        if by_id(id_).does:
            self.app.run_worker(changes.run_with_dialogs(self.app, by_id(id_), self.target), group="actions")
        elif id_ in WITH_INPUT:
            self.app.run_worker(changes.run_with_input(self.app, by_id(id_), self.target), group="actions")
        elif by_id(id_).needs == "host_volume":
            self.app.run_worker(self._change_volume(id_, self.target), group="actions")
        elif any(by_id(id_).needs not in target for target in self.targets):
            self.app.toast(f"cannot {by_id(id_).label}: some marked rows are of another kind", is_error=True)
        else:
            (changes.drain if id_ == "drain" else changes.run)(self.app, by_id(id_), self.targets, done)

    async def _change_volume(self, id_: str, target: Mapping[str, str]) -> None:
        """The volume's page shows the progress."""
        app = self.app
        is_accepted = await change_volume(app, id_, target)
        if not is_accepted or app.screen_stack[-1] is not self:
            return
        if "host_volume" in self.subject:
            self.begin()
        else:
            app.open(target)


class Prompt(Input):
    """Hidden until it is opened."""

    DEFAULT_CSS = """
    Prompt, Prompt:focus {
        display: none; height: 3; padding: 0 1; background: $background; background-tint: 0%;
        border: round $primary; border-title-color: $primary; border-title-style: bold;
    }
    Prompt.open, Prompt.open:focus { display: block; }
    """

    def __init__(self) -> None:
        super().__init__(select_on_focus=False)
        #: what is being typed: search or command; "" while it is closed.
        self.kind = ""

    def open(self, kind: str, hint: str, value: str = "", known: Sequence[str] = ()) -> None:
        """Show it, and take the keys. `known`: what it suggests."""
        self.kind, self.border_title, self.placeholder, self.value = kind, kind.title(), hint, value
        self.suggester = SuggestFromList(known, case_sensitive=False) if known else None
        self.cursor_position = len(value)
        self.add_class("open")
        # `focus` would do it later, after keys that have come already
        self.screen.set_focus(self)

    def close(self) -> None:
        """Hide it, and give the keys back to the page."""
        self.kind = ""
        self.remove_class("open")
        self.query_ancestor(PageView).content.focus()

    def on_key(self, event: Key) -> None:
        """Escape closes it; the tab key takes what is suggested."""
        if event.key in ("escape", "tab"):
            event.stop()
            event.prevent_default()
            if event.key == "tab":
                self.action_cursor_right()
            else:
                self.close()
