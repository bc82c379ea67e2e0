"""The palette: finds an action by its label."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, cast

from textual.command import DiscoveryHit, Hit, Hits, Provider

from tui.actions import ACTIONS, call_of
from tui.dialogs import keys_of
from tui.host import Host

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
