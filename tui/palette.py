"""The palette: finds an action by its label."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, cast

from textual.command import DiscoveryHit, Hit, Hits, Provider

from tui.actions import ACTIONS, call_of
from tui.host import Host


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
        page = cast(Host, self.app).page
        if page is None:
            return []
        found: list[tuple[str, Callable[[], Any]]] = []
        for action in ACTIONS:
            if action.where or not page.check_action(action.id, ()):
                continue
            found.append((action.label, partial(page.run_action, call_of(action))))
        return found
