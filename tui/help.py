"""The help with all keys and the ids of their actions, and the palette, which finds an action by its label."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, cast

from textual.command import DiscoveryHit, Hit, Hits, Provider

from daemon.api.views import ViewFrame
from tui.actions import ACTIONS, Action, call_of, is_permitted, name_of
from tui.dialogs import keys_of
from tui.host import Host
from tui.layout import paragraphs_in_columns
from tui.output import Pane
from tui.page import Page

_PLACES = {
    "grid": "Tables and text",
    "lines": "In text",
    "logs": "In logs",
    "map": "In the topology",
    "command": "In a command",
}
_NOTES = (
    "Dangerous actions ask first. `m` lists all actions on the selected object.",
    "`:` takes a page and a search, as in `:jobs web`, or any command.",
    'Rebind keys with lines like logs = "L" in ~/.config/encamp/keys.toml.',
)


def help_page(keymap: Mapping[str, str], frame: ViewFrame | None, *, read_only: bool) -> Page:
    """It has only the actions that the user may take."""
    groups: dict[str, list[Action]] = {"The selected object": [], "Pages": [], "Everywhere": []}
    seen = set()
    for action in ACTIONS:
        if action.id not in seen and not (read_only and action.changes) and is_permitted(action, frame):
            seen.add(action.id)
            usual = "Pages" if action.id.startswith("page") else "Everywhere"
            title = "The selected object" if action.needs else _PLACES.get(action.where, usual)
            groups.setdefault(title, []).append(action)
    keys: list[str] = []
    bindings = [*_NOTES, ""]
    for title, actions in groups.items():
        heading, bound = f"\x1b[1;34m{title}\x1b[0m", [(keys_of(each, keymap), each) for each in actions]
        keys += [
            heading,
            *(f"{_key(_handiest(own.split()), 6)} {each.label}" for own, each in bound if own),
            "",
        ]
        lines = (f"{_key(own, 19)} {each.label:<36} \x1b[2m{name_of(each)}\x1b[0m" for own, each in bound)
        bindings += [heading, *lines, ""]
    return Page(
        "Help",
        [
            Pane("Keys", text="\n".join(keys), lay_out=paragraphs_in_columns),
            Pane("All bindings", text="\n".join(bindings)),
        ],
    )


def _handiest(keys: Sequence[str]) -> str:
    return next((key for key in keys if len(key) <= 6), keys[0])


def _key(keys: str, width: int) -> str:
    return f"\x1b[1;36m{keys:<{width}}\x1b[0m"


#: makes Textual's palette look like the menus.
PALETTE_CSS = """
CommandPalette > Vertical { width: 60; max-width: 95%; margin-top: 2; background: $surface; }
CommandPalette #--input { border: round $primary; }
CommandPalette #--input.--list-visible { border-bottom: none; }
CommandInput, CommandInput:focus { height: 2; border: none; padding: 0 1; }
CommandList { max-height: 60vh; border: round $primary; border-top: none; scrollbar-size-vertical: 1; }
CommandList > .option-list--option { padding: 0 1; text-style: none; }
CommandList > .option-list--option-highlighted { color: $background; background: $primary; text-style: bold; }
SearchIcon { display: none; }
"""


class Actions(Provider):
    """The palette: all actions that are possible now."""

    async def discover(self) -> Hits:
        """Everything, before something is typed."""
        for label, work in self._all():
            yield DiscoveryHit(label, work)

    async def search(self, query: str) -> Hits:
        """What matches."""
        matcher = self.matcher(query)
        for label, work in self._all():
            if (score := matcher.match(label)) > 0:
                yield Hit(score, matcher.highlight(label), work)

    def _all(self) -> list[tuple[str, Callable[[], Any]]]:
        app = cast(Host, self.app)
        page = app.page
        if page is None:
            return []
        found: list[tuple[str, Callable[[], Any]]] = []
        # those on the selected object come first
        for action in sorted(ACTIONS, key=lambda each: not each.needs):
            if action.where or not page.check_action(action.id, ()):
                continue
            found.append(
                (
                    f"{action.label:<38} {keys_of(action, app.own_keys)}",
                    partial(page.run_action, call_of(action)),
                )
            )
        return found
