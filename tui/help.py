"""The help: the keys at one look, and all bindings with the ids of their actions."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from daemon.api.views import ViewFrame
from tui.actions import ACTIONS, Action, is_permitted, name_of
from tui.dialogs import keys_of
from tui.layout import paragraphs_in_columns
from tui.output import Pane
from tui.page import Page

_PLACES = {"grid": "Tables and text", "lines": "In text", "logs": "In logs", "map": "In the topology"}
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
