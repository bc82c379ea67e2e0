"""The application: its pages, the view stream, and the actions on the whole screen. It implements `Host`."""

from __future__ import annotations

import shlex
import subprocess
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from datetime import tzinfo
from functools import partial
from os.path import expanduser
from pathlib import Path
from typing import Any, ClassVar

from textual.app import App
from textual.binding import Binding, BindingType
from textual.events import Event, Key, Paste

from daemon.api.views import ViewFrame, ViewSpec
from daemon.cli.settings import Settings
from daemon.cli.text import clean
from daemon.model.errors import EncampError
from tui.actions import by_id, call_of, possible
from tui.commands import Runner
from tui.dialogs import Confirm, Menu, help_text, keys_of
from tui.events import EventsPage
from tui.files import FilesPage
from tui.formatting import ON_LIGHT
from tui.frame import counts_of
from tui.grid import Grid
from tui.keyboard import Keyboard
from tui.keymap import read_keys
from tui.lines import Lines
from tui.output import Pane
from tui.page import Page
from tui.pages import LISTS, LogsPage, OverviewPage, list_page, node_page, page_of, text_page
from tui.palette import Actions
from tui.servers import ServersPage
from tui.switching import choose_region, choose_server
from tui.topology import TopologyPage
from tui.view_stream import ViewStream

#: seconds between two points of a trend, and how many there are.
TREND_S = 5.0
TREND_MAX = 60
#: table -> the status whose count is followed.
_TRENDS = {"servers": "alive", "nodes": "ready", "jobs": "healthy", "allocs": "running", "evals": "pending",
           "deployments": "running"}  # fmt: skip
PAGES: dict[str, Callable[[], Page]] = {
    "overview": OverviewPage,
    "topology": TopologyPage,
    "servers": ServersPage,
    "events": EventsPage,
    **{name: partial(list_page, name) for name in LISTS},
}


class Tui(App[None]):
    """`encamp tui`."""

    TITLE = "encamp"
    #: of the times on the screen; None: the local one.
    zone: ClassVar[tzinfo | None] = None
    COMMANDS: ClassVar[set[Any]] = {Actions}
    BINDINGS: ClassVar[list[BindingType]] = [Binding("ctrl+c", "quit", "quit", priority=True, show=False)]
    ENABLE_COMMAND_PALETTE = True

    def __init__(self, settings: Settings, *, read_only: bool = False, first: str = "overview") -> None:
        super().__init__()
        self.runner = self.make_runner(settings)
        self.read_only = self._read_only_flag = read_only
        #: the address and the key file with which it was started.
        self.first_connection = settings.address, settings.key_file
        #: action -> the user's own keys.
        self.own_keys: dict[str, str] = {}
        self.namespace = settings.namespace or "*"
        self.frame: ViewFrame | None = None
        #: why there is no connection; "" while there is one.
        self.lost = ""
        self.is_paused = False
        self.trends: dict[str, list[int]] = {}
        self._first = first
        self._received_at = time.monotonic()
        self._points: dict[str, deque[int]] = {}
        self.stream = self.make_stream(settings)
        self.keyboard = Keyboard(self)

    def make_runner(self, settings: Settings) -> Runner:
        """What runs commands."""
        return Runner(settings)

    def make_stream(self, settings: Settings) -> ViewStream:
        """Where the data comes from."""
        return ViewStream(settings, self.on_frame, self.on_lost)

    # ---- life ----

    def on_mount(self) -> None:
        """Show the first page at once, and begin to connect."""
        self.theme, self.ansi_theme_light = "textual-dark", ON_LIGHT
        self._read_keys()
        self.push_screen(PAGES[self._first]())
        self.stream.start()
        self.set_interval(1.0, self._tick)
        self.set_interval(TREND_S, self._note_trends)

    def on_unmount(self) -> None:
        """End the thread of the view stream."""
        self.stream.close()
        self.runner.close()

    async def on_event(self, event: Event) -> None:
        """Input from the terminal is handled in order."""
        if event.is_forwarded or not isinstance(event, Key | Paste) or not self.keyboard.intercept(event):
            await super().on_event(event)

    def _read_keys(self) -> None:
        """Use the keys of the user's own file."""
        self.own_keys, problem = read_keys()
        if problem:
            self.toast(problem, is_error=True)
        self.set_keymap(self.own_keys)

    def now_ns(self) -> int:
        """The time of day."""
        return time.time_ns()

    @property
    def index(self) -> int:
        """The newest known index of the cluster's state."""
        return self.frame.index if self.frame is not None else 0

    @property
    def age_s(self) -> float:
        """How old the data on the screen is."""
        return time.monotonic() - self._received_at

    @property
    def page(self) -> Page | None:
        """The page that is visible, also below a dialog."""
        return next((each for each in reversed(self.screen_stack) if isinstance(each, Page)), None)

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Whether a key does something now."""
        page = self.page
        return page.check_action(action, parameters) if page is not None else True

    def listen(self, listener: Callable[[Settings], None]) -> None:
        """Run a listener for events in a thread of its own."""
        threading.Thread(target=listener, args=(self.runner.settings,), name="events", daemon=True).start()

    # ---- from the view stream's thread ----

    def on_frame(self, frame: ViewFrame) -> None:
        """New data has come. From any thread."""
        if self._loop is not None:
            self._loop.call_soon_threadsafe(self._show, frame)

    def on_lost(self, why: str) -> None:
        """The connection is lost. From any thread."""
        if self._loop is not None:
            self._loop.call_soon_threadsafe(self._lose, why)

    def _show(self, frame: ViewFrame) -> None:
        self.lost = ""
        if self.is_paused:
            return
        self._received_at = time.monotonic()
        self.frame = frame
        self.read_only = self._read_only_flag or frame.read_only
        page = self.page
        # a page that is being closed has lost its widgets
        if page is not None and page.is_mounted and page.query(".body > *"):
            page.on_frame(frame)

    def _lose(self, why: str) -> None:
        self.lost = why
        self._tick()

    def _tick(self) -> None:
        page = self.page
        if page is not None and page.is_mounted and (self.lost or self.is_paused or self.frame is None):
            page.draw()

    def _note_trends(self) -> None:
        if self.frame is None or self.lost:
            return
        for table, busy in _TRENDS.items():
            points = self._points.setdefault(table, deque(maxlen=TREND_MAX))
            points.append(counts_of(self.frame, table).get(busy, 0))
            self.trends[table] = list(points)

    # ---- what pages ask for ----

    def toast(self, text: str, *, is_error: bool = False) -> None:
        """Show a short message, as plain text."""
        self.notify(
            text, severity="error" if is_error else "information", timeout=8 if is_error else 4, markup=False
        )

    def confirm(self, question: str, answered: Callable[[bool | None], Any]) -> None:
        """Ask before something dangerous."""
        self.push_screen(Confirm(question), answered)

    def open(self, target: Mapping[str, str]) -> None:
        """Open the object of a row."""
        if (page := page_of(target)) is not None:
            self.push_screen(page)

    def open_prompt(self, text: str) -> None:
        """Open the command prompt with this text."""
        if self.page is not None:
            self.page.prompt.open("command", "", text)

    def connect(self, address: str, key_file: str, region: str = "") -> None:
        """Connect to another server or region, and discard the data of the previous one."""
        self.stream.reconnect(address, key_file, region)
        self.frame, self.lost, self.is_paused, self.trends, self._points = None, "", False, {}, {}
        self.action_page("overview")

    def go_back(self) -> None:
        """Close this page; the first one stays."""
        if len(self.screen_stack) > 2:
            self.pop_screen()

    def names(self) -> list[str]:
        """What can be typed besides commands."""
        return [*sorted(PAGES), "connect"]

    def execute(self, line: str) -> None:
        """Execute a line of the prompt: a page with an optional search, `connect`, or a command."""
        try:
            first, *rest = shlex.split(line) or [""]
        except ValueError as error:
            self.toast(f"this cannot be read: {error}", is_error=True)
            return
        if first in PAGES:
            self.action_page(first, " ".join(rest))
        elif first in ("q", "quit"):
            self.exit()
        elif first == "connect" and len(rest) in (1, 2):
            self.connect(rest[0], expanduser(rest[1]) if rest[1:] else self.runner.settings.key_file)
        elif first == "connect":
            self.toast("write it as: connect ADDRESS [KEY_FILE]", is_error=True)
        elif first and self.read_only:
            self.toast("read only: `:` opens pages here, and runs no commands", is_error=True)
        elif first:
            self.push_screen(Page(line, [Pane(line, command=(first, *rest), again="never")]))

    # ---- actions on the whole ----

    def action_page(self, name: str, search: str = "") -> None:
        """Go to one of the main pages."""
        while len(self.screen_stack) > 2:
            self.pop_screen()
        page = PAGES[name]()
        page.spec = ViewSpec(search=search)
        self.switch_screen(page)

    def action_help(self) -> None:
        """All keys."""
        self.push_screen(
            Page("Help", [Pane("Help", text=help_text(self.own_keys, self.frame, read_only=self.read_only))])
        )

    def action_theme(self) -> None:
        """Dark on light, or light on dark."""
        self.theme = "textual-light" if self.theme == "textual-dark" else "textual-dark"

    def action_region(self) -> None:
        """Look at another region."""
        self.run_worker(choose_region(self), group="menu", exclusive=True)

    def action_connection(self) -> None:
        """Connect to another server."""
        choose_server(self)

    def action_pause(self) -> None:
        """Stop or go on showing what changes."""
        self.is_paused = not self.is_paused
        if self.page is not None:
            self.page.draw()

    def action_save(self) -> None:
        """Write what is shown to a file."""
        page = self.page
        found = page.content if page is not None else None
        if isinstance(found, Lines):
            text = found.plain
        elif isinstance(found, Grid):
            text = "\n".join("\t".join(str(cell) for cell in row.values()) for row in found.rows)
        else:
            return
        path = Path(f"encamp-{time.strftime('%Y%m%d-%H%M%S')}.txt").absolute()
        try:
            path.write_text(f"{text}\n")
        except OSError as error:
            self.toast(f"nothing was saved: {error}", is_error=True)
        else:
            self.toast(f"saved as {path}")

    def action_menu(self) -> None:
        """All that can be done with the selected object."""
        page = self.page
        if page is None:
            return
        target = page.target
        choices = [
            (action.id, f"{action.label:<42} {keys_of(action, self.own_keys)}")
            for action in possible(target, self.frame, read_only=self.read_only)
        ]
        if not choices:
            self.toast("nothing is selected")
            return

        async def chosen(id_: str | None) -> None:
            if id_:
                await page.run_action(call_of(by_id(id_)))

        self.push_screen(Menu(target.get("name", "this"), choices), chosen)

    def action_logs(self) -> None:
        """The output of the allocation, or of all tasks of the job."""
        target = self.page.target if self.page is not None else {}

        def of_task(task: str) -> None:
            command = ("alloc", "logs", "-f", "-n", "1000", "-task", task, target["alloc"])
            self.push_screen(LogsPage(f"logs of {task} in {target['name']}", command, target))

        if target.get("alloc"):
            self.run_worker(self._with_task(target, of_task), group="menu", exclusive=True)
        elif target.get("job"):
            command = ("job", "logs", "-f", "-n", "200", target["job"])
            self.push_screen(LogsPage(f"logs of {target['job']}", command, target))

    async def _with_task(self, target: Mapping[str, str], work: Callable[[str], None]) -> None:
        """Do something with a task of the allocation. If it has several, ask which."""
        from daemon.api.allocs import ALLOC_GET
        from daemon.cli.alloc_choice import task_names

        try:
            found = await self.runner.ask(ALLOC_GET, target["namespace"], id=target["alloc"])
        except EncampError as error:
            self.toast(str(error), is_error=True)
            return
        names, states = task_names(found.allocation, found.job), found.allocation.task_states
        if len(names) == 1:
            work(names[0])
            return
        choices = [
            (name, f"{clean(name):<40} {states[name].state if name in states else ''}") for name in names
        ]
        self.push_screen(Menu("Which task?", choices), lambda name: work(name) if name else None)

    def action_why(self) -> None:
        """Why the job does not run."""
        target = self.page.target if self.page is not None else {}
        self.push_screen(text_page("why", target, "job", "why", target["job"], is_prose=True))

    def action_edit(self) -> None:
        """Edit the job."""
        # the first frame does not wait for it
        from tui.editor import EditorPage

        if self.page is not None:
            self.push_screen(EditorPage(self.page.target))

    def action_files(self) -> None:
        """The files of the allocation."""
        if self.page is not None:
            self.push_screen(FilesPage(self.page.target))

    def action_node(self) -> None:
        """The node of the allocation."""
        if self.page is not None:
            self.push_screen(
                node_page({key: self.page.target[key] for key in ("node", "node_name")} | {"kind": "node"})
            )

    def action_shell(self) -> None:
        """A shell in the task; the UI comes back when it ends."""
        target = self.page.target if self.page is not None else {}

        def in_task(task: str) -> None:
            command = ("alloc", "exec", "-task", task, target["alloc"], "/bin/sh")
            with self.suspend():
                print(f"A shell in {clean(task)} of {clean(target['name'])}; `exit` or ~. returns to the UI.")
                code = subprocess.run(
                    self.runner.command(command, target["namespace"]),
                    env=self.runner.environment(),
                    check=False,
                ).returncode
            if code:
                self.toast(f"the shell has ended with {code}", is_error=True)

        self.run_worker(self._with_task(target, in_task), group="menu", exclusive=True)
