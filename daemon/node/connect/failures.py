"""Finds the allocations whose connections to an upstream all fail. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from daemon.ingress.error_rates import ErrorWindow
from daemon.model.connect import Traffic
from daemon.model.node import failing_upstream
from daemon.proxy.table import Outbound, Table


class FailingUpstreams:
    """Follows the counters of the proxy."""

    def __init__(self) -> None:
        self._windows: dict[tuple[str, str], tuple[ErrorWindow, Traffic]] = {}
        self._failing: set[str] = set()

    def update(self, traffic: Iterable[Traffic], table: Table, now_s: float) -> list[str]:
        """Returns a `failing_upstream` for each."""
        listeners = {
            (alloc_id, listener.destination): listener
            for alloc_id, member in table.members.items()
            for listener in member.listeners
            if isinstance(listener, Outbound)
        }
        before, self._windows = self._windows, {}
        failing = set()
        for counters in traffic:
            listener = listeners.get((counters.alloc_id, counters.destination))
            if listener is None or counters.direction != "outbound":
                continue
            # the loss of an upstream's instances is no recovery from being unable to reach them
            was_unreachable = (
                failing_upstream(counters.alloc_id, listener.port, has_instances=True) in self._failing
            )
            has_instances = was_unreachable or bool(table.instances.get(listener.proxies))
            entry = failing_upstream(counters.alloc_id, listener.port, has_instances=has_instances)
            # so an upstream that has instances again begins with a clean record
            key = entry, counters.source
            window, last = before.get(key, (ErrorWindow(), counters))
            # the counters of a new proxy begin at 0
            errors = max(0, counters.failed + counters.denied - last.failed - last.denied)
            if counters.connections > last.connections:
                window = (
                    ErrorWindow()
                )  # one success must do, because a client with a pool makes no further connection
            else:
                window.add(now_s, errors, errors, 0)
            self._windows[key] = window, counters
            if window.rate(now_s).is_failing:
                failing.add(entry)
        self._failing = failing
        return sorted(failing)
