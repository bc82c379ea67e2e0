"""Tells the servers when the ports of allocations are at an address that the machine no longer has.

Their script checks may still pass, but no client can reach them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable

from msgspec.structs import replace

from daemon.model.addresses import is_loopback
from daemon.model.node import LOST_ADDRESSES, Node
from daemon.node.runner.alloc_runner import AllocRunner

_CHECK_S = 5.0


class LostAddresses:
    """Owned by the node agent."""

    def __init__(
        self,
        present: Callable[[], Collection[str]],
        runners: Callable[[], Iterable[AllocRunner]],
        on_change: Callable[[], None],
    ) -> None:
        self._present = present
        self._runners = runners
        self._on_change = on_change
        self._lost = ""

    async def run(self) -> None:
        """Compare for ever."""
        while True:
            await asyncio.sleep(_CHECK_S)
            allocs = (runner.placed.alloc for runner in self._runners() if not runner.done.is_set())
            used = {port.host_ip for alloc in allocs for port in alloc.allocated_resources.shared.ports}
            present = self._present()
            lost = ",".join(sorted(filter(_is_specific, used.difference(present)))) if present else ""
            if lost != self._lost:
                self._lost = lost
                self._on_change()

    def advertise(self, node: Node) -> Node:
        return (
            replace(node, attributes=node.attributes | {LOST_ADDRESSES: self._lost}) if self._lost else node
        )


def _is_specific(address: str) -> bool:
    return address not in ("", "0.0.0.0", "::") and not is_loopback(address)
