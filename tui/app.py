"""The application: its pages, the view stream, and the actions on the whole screen. It implements `Host`."""

import asyncio
import shlex
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Mapping
from copy import copy
from datetime import tzinfo
from os.path import expanduser
from pathlib import Path
from typing import Any, ClassVar

from msgspec.structs import replace
from textual.binding import Binding, BindingType
from textual.events import Event, Key, Paste
from textual.reactive import Reactive

from daemon.api.views import ViewFrame, ViewSpec
from daemon.cli.connection.settings import Settings
from daemon.cli.registry import TABLE
from daemon.cli.terminal.text import clean
from daemon.model.errors import EncampError, PermissionDenied
from tui import run_page
from tui.actions import ACTIONS, UNLISTED_CAPABILITIES
from tui.commands import Forwarded, Runner
from tui.dialogs import Confirm, Menu, keys_of
from tui.frame import counts_of
from tui.grid import Grid
from tui.help import PALETTE_CSS, Actions, help_page
from tui.keyboard import Keyboard
from tui.keymap import read_keys
from tui.lines import Lines
from tui.object_actions import ObjectActions
from tui.output import Pane
from tui.overview import OverviewPage
from tui.page import Page
from tui.pages import LISTS, list_page, page_of
from tui.runs import Runs
from tui.switching import choose_namespace, choose_region, choose_server, use_context
from tui.tables import line_of
from tui.theme import DARK, LIGHT, ON_DARK, ON_LIGHT
from tui.usage import ROUND_S, Meter
from tui.view_stream import ViewStream
lazy from daemon.api.acl import ACL_CHECK
lazy from daemon.api.alerts import ALERT_LIST
lazy from daemon.cli.views.alerts import severity
lazy from tui import events, forwards, listings, servers, topology

#: seconds between two points of a trend, and how many there are.
TREND_S = 5.0
TREND_MAX = 60
#: table -> the status whose count is followed.
_TRENDS = {"servers": "alive", "nodes": "ready", "jobs": "healthy", "allocs": "running", "evals": "pending",
           "deployments": "running"}  # fmt: skip
PAGES = tuple(action.id.split("'")[1] for action in ACTIONS if action.id.startswith("page("))
#: short names for the prompt.
_ALIASES = {"vars": "variables", "ns": "namespaces", "allocations": "allocs", "ctx": "context"}
ALERTS_S = 10.0
#: seconds for which the rows on the screen must stay before they are measured.
_REST_S = 0.15


def _main_page(name: str) -> Page:
    page = _new_page(name)
    page.name_in_menu = name
    return page


def _new_page(name: str) -> Page:
    """Other pages than the first are imported when they are opened, so that the first one is drawn sooner."""
    if name == "overview":
        return OverviewPage()
    if name == "cluster":
        status = Pane("Status", command=("cluster", "status"), again="always", every_s=30.0, is_prose=True)
        return Page("Cluster status", [status])
    if name == "network":
        pairs = Pane("Pairs", command=("cluster", "network", "status"), again="always", every_s=15.0)
        return Page("Private network", [pairs])
    if name in LISTS:
        return list_page(name)
    others = {
        "topology": topology.TopologyPage,
        "servers": servers.ServersPage,
        "events": events.EventsPage,
        "forwards": forwards.ForwardsPage,
    }
    return (others.get(name) or listings.PAGES[name])()


def _is_subcommand(first: str, rest: list[str]) -> bool:
    return bool(rest) and any(entry.path == f"{first} {rest[0]}" for entry in TABLE)


class Tui(ObjectActions):
    """`encamp tui`."""

    TITLE = "encamp"
    #: of the times on the screen; None: the local one.
    zone: ClassVar[tzinfo | None] = None
    COMMANDS: ClassVar[set[Any]] = {Actions}
    BINDINGS: ClassVar[list[BindingType]] = [Binding("ctrl+c", "quit", "quit", priority=True, show=False)]
    ENABLE_COMMAND_PALETTE = True
    CSS = PALETTE_CSS
    theme: Reactive[str] = Reactive("textual-dark", init=False)
    ansi_theme_dark = Reactive(ON_DARK, init=False)
    ansi_theme_light = Reactive(ON_LIGHT, init=False)

    def __init__(self, settings: Settings, *, read_only: bool = False, first: str = "overview") -> None:
        super().__init__()
        self.runner = self.make_runner(settings)
        self.read_only = self._read_only_flag = read_only
        self.meter = Meter(self.make_runner(settings))
        self.shows_details = True
        #: those with which it was started.
        self.first_settings = copy(settings)
        self._measure_at = 0.0
        #: action -> the user's own keys.
        self.own_keys: dict[str, str] = {}
        self.namespace = settings.namespace or "*"
        self.frame: ViewFrame | None = None
        #: why there is no connection; "" while there is one.
        self.lost = ""
        self.is_paused = False
        self.runs = Runs()
        #: by their local addresses.
        self.forwards: dict[str, Forwarded] = {}
        #: the token's capabilities as the last frame listed them, and those that it has besides.
        self._listed: Mapping[str, tuple[str, ...]] | None = None
        self._unlisted: tuple[str, ...] = ()
        #: how often the user has chosen another server, region or context.
        self.switches = 0
        self._quit_question: Confirm | None = None
        #: how many there are of each severity; None: the servers do not say.
        self.alerts: Mapping[str, int] | None = {}
        self._is_counting = False
        self.trends: dict[str, list[int]] = {}
        self._first = first
        self._received_at = time.monotonic()
        self._points: dict[str, deque[int]] = {}
        self.stream = self.make_stream(settings)
        self.keyboard = Keyboard(self)
        self.register_theme(DARK)
        self.register_theme(LIGHT)
        # an assignment would make Textual parse all styles a second time
        self.set_reactive(Tui.theme, DARK.name)
        self.stylesheet.set_variables(self.get_css_variables())

    def make_runner(self, settings: Settings) -> Runner:
        """What runs commands."""
        return Runner(settings)

    def make_stream(self, settings: Settings) -> ViewStream:
        """Where the data comes from."""
        return ViewStream(settings, self.on_frame, self.on_lost)

    # ---- life ----

    def on_mount(self) -> None:
        """Show the first page at once, and begin to connect."""
        self._read_keys()
        self.push_screen(_main_page(self._first))
        self.stream.start()
        self.set_interval(1.0, self._tick)
        self.set_interval(ALERTS_S, self._count_alerts_soon)
        self.set_interval(TREND_S, self._note_trends)
        self.set_interval(ROUND_S, lambda: self.run_worker(self._measure(again=True), group="usage"))

    def on_unmount(self) -> None:
        """End the thread of the view stream."""
        self.stream.close()
        for forwarded in self.forwards.values():
            forwarded.forward.close()
        self.runner.close()
        self.meter.runner.close()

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
            self._loop.call_soon_threadsafe(self._or_crash, self._show, frame)

    def on_lost(self, why: str) -> None:
        """The connection is lost. From any thread."""
        if self._loop is not None:
            self._loop.call_soon_threadsafe(self._or_crash, self._lose, why)

    def _or_crash(self, callback: Callable[..., None], argument: object) -> None:
        """The event loop would only log an error, where nobody sees it, and the page would show old data for ever."""
        try:
            callback(argument)
        except Exception as error:
            self._handle_exception(error)

    def _show(self, frame: ViewFrame) -> None:
        self.lost = ""
        if self.is_paused:
            return
        self._received_at = time.monotonic()
        is_first = self.frame is None
        if frame.capabilities is not None and (is_first or frame.capabilities != self._listed):
            self.run_worker(self._ask_for_unlisted, group="rights", exclusive=True)  # type: ignore[arg-type]
        self._listed = frame.capabilities
        self.frame = frame = self._with_unlisted(frame)
        if is_first:
            self._count_alerts_soon()
        self.read_only = self._read_only_flag or frame.read_only
        if self.page is not None and self.page.is_open:
            self.page.on_frame(frame)

    def _with_unlisted(self, frame: ViewFrame) -> ViewFrame:
        if self._listed is None:
            return frame
        return replace(frame, capabilities={**self._listed, "": (*self._listed.get("", ()), *self._unlisted)})

    async def _ask_for_unlisted(self) -> None:
        held = []
        for capability in UNLISTED_CAPABILITIES:
            try:
                await self.meter.runner.ask(ACL_CHECK, operation=capability, enforce=True)
            except PermissionDenied:
                continue
            except EncampError:
                # offered in doubt: the servers judge each request anyway
                pass
            held.append(capability)
        self._unlisted = tuple(held)
        if self.frame is not None and self.page is not None:
            self.frame = self._with_unlisted(self.frame)
            self.page.draw()

    def _lose(self, why: str) -> None:
        self.lost = why
        self._tick()

    def _tick(self) -> None:
        page = self.page
        if page is not None and (self.lost or self.is_paused or self.frame is None):
            page.draw()

    def _note_trends(self) -> None:
        if self.frame is None or self.lost:
            return
        for table, busy in _TRENDS.items():
            points = self._points.setdefault(table, deque(maxlen=TREND_MAX))
            points.append(counts_of(self.frame, table).get(busy, 0))
            self.trends[table] = list(points)

    def _count_alerts_soon(self) -> None:
        if self.frame is not None and not (self._is_counting or self.lost or self.is_paused):
            self._is_counting = True
            self.run_worker(self._count_alerts, group="alerts")  # type: ignore[arg-type]

    async def _count_alerts(self) -> None:
        try:
            alerts = await self.meter.runner.rows(ALERT_LIST, "*")
            self.alerts = Counter(map(severity, alerts))
        except EncampError:
            self.alerts = None
        finally:
            self._is_counting = False
        if self.page is not None:
            self.page.draw()

    # ---- usage ----

    def measure(self) -> None:
        """Measure the rows that have appeared, as soon as the user has stopped scrolling."""
        is_waiting = bool(self._measure_at)
        self._measure_at = asyncio.get_running_loop().time() + _REST_S
        if not is_waiting:
            self.run_worker(self._measure_after_rest, group="usage")  # type: ignore[arg-type]

    async def _measure_after_rest(self) -> None:
        waited_for = 0.0
        while waited_for != self._measure_at:
            waited_for = self._measure_at
            await asyncio.sleep(waited_for - asyncio.get_running_loop().time())
        self._measure_at = 0.0
        await self._measure(again=False)

    async def _measure(self, *, again: bool) -> None:
        page = self.page
        if page is None or self.lost or self.is_paused:
            return
        if await self.meter.measure(page.measured, again=again) and page.is_open:
            page.show_usage()

    # ---- what pages ask for ----

    def confirm(self, question: str, answered: Callable[[bool | None], Any]) -> None:
        """Ask before something dangerous."""
        self.push_screen(Confirm(question), answered)

    def open(self, target: Mapping[str, str], tab: str = "") -> None:
        """Open the object of a row, at its first tab or at the one with this title."""
        if (page := page_of(target)) is not None:
            page.active = next((at for at, pane in enumerate(page.panes) if pane.title == tab), 0)
            self.push_screen(page)

    def open_prompt(self, text: str) -> None:
        """Open the command prompt with this text."""
        if self.page is not None:
            self.page.prompt.open("command", "", text)

    def connect(self, address: str, key_file: str, region: str = "") -> None:
        """Connect to another server or region."""
        settings = copy(self.runner.settings)
        known = {settings.address, *(each.address for found in self.stream.known.values() for each in found)}
        if address not in known and settings.context not in ("", "none"):
            # the token of a context is for its own cluster
            settings.context, settings.token = "", ""
        settings.address, settings.key_file, settings.region = address, key_file, region
        self.switch_to(settings, same_cluster=address in known)

    def switch_to(self, settings: Settings, *, same_cluster: bool = False) -> None:
        """Connect with these settings, and discard the data of the previous connection."""
        self.stream.reconnect(settings, same_cluster=same_cluster)
        self.switches += 1
        self.meter.forget()
        self.alerts = {}
        self.namespace = settings.namespace or "*"
        self.frame, self.lost, self.is_paused, self.trends, self._points = None, "", False, {}, {}
        self.action_page("overview")

    def go_back(self) -> None:
        """Close this page; the first one stays."""
        if len(self.screen_stack) > 2:
            self.pop_screen()

    def names(self) -> list[str]:
        """What can be typed besides commands."""
        pages = (name for name in PAGES if self.check_action("page", (name,)))
        return [*sorted(pages), "connect", "context"]

    def execute(self, line: str) -> None:
        """Execute a line of the prompt: a page with an optional search, `connect`, or a command."""
        try:
            first, *rest = shlex.split(line) or [""]
        except ValueError as error:
            self.toast(f"this cannot be read: {error}", is_error=True)
            return
        first = _ALIASES.get(first, first)
        if first == "context" and not rest:
            choose_server(self)
        elif first == "context" and len(rest) == 1 and rest != ["list"]:
            use_context(self, rest[0])
        elif (first, *rest) == ("cluster", "status"):
            self.action_page(first)
        elif (first, *rest) == ("cluster", "network", "status"):
            self.action_page("network")
        elif first in PAGES and not _is_subcommand(first, rest):
            self.action_page(first, " ".join(rest))
        elif first in ("q", "quit"):
            self.quit()
        elif first == "connect" and len(rest) in (1, 2):
            self.connect(rest[0], expanduser(rest[1]) if rest[1:] else self.runner.settings.key_file)
        elif first == "connect":
            self.toast("usage: connect ADDRESS [KEY_FILE]", is_error=True)
        elif first and self.read_only:
            self.toast("read only: `:` opens pages here, and runs no commands", is_error=True)
        elif first:
            run_page.start(self, (first, *rest))

    # ---- actions on the whole ----

    def action_page(self, name: str, search: str = "") -> None:
        """Go to one of the main pages."""
        while len(self.screen_stack) > 2:
            self.pop_screen()
        page = _main_page(name)
        page.spec = ViewSpec(search=search)
        self.switch_screen(page)

    async def action_quit(self) -> None:
        """The same as `quit`."""
        self.quit()

    def quit(self) -> None:
        """End the program. Ask first if that would interrupt a command; asked twice, it ends."""
        unfinished = [*self.runs.unfinished, *(f"the forward at {address}" for address in self.forwards)]
        if not unfinished or self.screen is self._quit_question:
            self.exit()
            return
        names = clean("; ".join(unfinished))[:300]
        self._quit_question = Confirm(f"Still running: {names}. Quitting may leave that half done. Quit?")
        self.push_screen(self._quit_question, lambda yes: self.exit() if yes else None)

    def action_commands(self) -> None:
        """The commands that have run, or still do."""
        run_page.choose(self)

    def action_help(self) -> None:
        """All keys."""
        self.push_screen(help_page(self.own_keys, self.frame, read_only=self.read_only))

    def action_theme(self) -> None:
        """Dark on light, or light on dark."""
        self.theme = LIGHT.name if self.theme == DARK.name else DARK.name

    def action_pages(self) -> None:
        """Choose a page from a menu."""
        choices = [
            (action.id.split("'")[1], f"{action.label:<42} {keys_of(action, self.own_keys)}")
            for action in ACTIONS
            if action.id.startswith("page(") and self.check_action(action.id, ())
        ]
        self.push_screen(Menu("Pages", choices), lambda name: self.action_page(name) if name else None)

    def action_details(self) -> None:
        """Show or hide the details."""
        self.shows_details = not self.shows_details
        if self.page is not None:
            self.page.draw()

    def action_namespace(self) -> None:
        """Look at another namespace."""
        first = next(each for each in self.screen_stack if isinstance(each, Page))
        self.run_worker(choose_namespace(self, first.name_in_menu), group="menu", exclusive=True)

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
            text = "\n".join(map(line_of, found.rows))
        else:
            return
        path = Path(f"encamp-{time.strftime('%Y%m%d-%H%M%S')}.txt").absolute()
        try:
            path.write_text(f"{text}\n")
        except OSError as error:
            self.toast(f"nothing was saved: {error}", is_error=True)
        else:
            self.toast(f"saved as {path}")
