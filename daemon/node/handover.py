"""Tracks allocations that must wait until an allocation with the same name has ended on another node."""

from __future__ import annotations

import asyncio
from collections.abc import Collection


class Handover:
    """Owned by the node agent. The servers say which allocations must wait."""

    def __init__(self) -> None:
        #: id of an allocation that must not start yet -> event that is set when it may start.
        self._released: dict[str, asyncio.Event] = {}

    def update(self, held: Collection[str]) -> None:
        """Handle the servers' list of allocations that must wait. All others may start."""
        for alloc_id in [alloc_id for alloc_id in self._released if alloc_id not in held]:
            self._released.pop(alloc_id).set()
        for alloc_id in held:
            self._released.setdefault(alloc_id, asyncio.Event())

    def wait_events(self, alloc_id: str, limit_s: float) -> list[asyncio.Event]:
        """The events that the allocation has to wait for. They are set after `limit_s` at the latest, because the other
        allocation may never end."""
        released = self._released.get(alloc_id)
        if released is None:
            return []
        asyncio.get_running_loop().call_later(limit_s, released.set)
        return [released]
