"""The palette: finds an action by its words."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from textual.command import DiscoveryHit, Hit, Hits, Provider

from tui.actions import ACTIONS, call_of

if TYPE_CHECKING:
    from tui.app import Tui


class Actions(Provider):
    """The palette: all actions that are possible now."""

    async def discover(self) -> Hits:
        """Everything, before something is typed."""
        for words, work in self._all():
            yield DiscoveryHit(words, work)

    async def search(self, query: str) -> Hits:
        """What matches."""
        matcher = self.matcher(query)
        for words, work in self._all():
            if (score := matcher.match(words)) > 0:
                yield Hit(score, matcher.highlight(words), work)

    def _all(self) -> list[tuple[str, Callable[[], Any]]]:
        page = cast("Tui", self.app).page
        if page is None:
            return []
        found: list[tuple[str, Callable[[], Any]]] = []
        for action in ACTIONS:
            if action.where or not page.check_action(action.id, ()):
                continue
            found.append((action.words, partial(page.run_action, call_of(action))))
        return found
