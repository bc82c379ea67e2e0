"""Finds the allocations whose connections to an upstream all fail, although it has healthy instances. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from daemon.ingress.error_rates import ErrorWindow
from daemon.model.connect import Traffic


class FailingUpstreams:
    """Follows the counters of the proxy."""

    def __init__(self) -> None:
        self._windows: dict[tuple[str, str, str], tuple[ErrorWindow, Traffic]] = {}

    def update(self, traffic: Iterable[Traffic], served: Collection[str], now_s: float) -> list[str]:
        """Returns their ids. `served`: the services with instances; any other one has an alert of its own."""
        before, self._windows = self._windows, {}
        failing = set()
        for counters in traffic:
            if counters.direction != "outbound" or counters.destination not in served:
                continue
            key = counters.alloc_id, counters.source, counters.destination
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
                failing.add(counters.alloc_id)
        return sorted(failing)
