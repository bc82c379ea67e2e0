"""Finds the allocations whose connections to an upstream all fail. Pure."""

from collections.abc import Iterable
from typing import NamedTuple

from daemon.model.networking.connect import Traffic
from daemon.model.node import failing_upstream
from daemon.proxy.table import Outbound, Table

#: failures count if they last longer than one burst, and until none has happened for a long time.
_BURST_S, _KEPT_S = 10.0, 1800.0


class Streak(NamedTuple):
    """The failures since the last success, with the proxy's counters when they were last read."""

    connections: int = 0
    errors: int = 0
    has_instances: bool = True
    #: the times of the first and the last failure, if there was one.
    period_s: tuple[float, float] | None = None

    @property
    def is_failing(self) -> bool:
        return self.period_s is not None and self.period_s[1] - self.period_s[0] >= _BURST_S

    def continued(self, counters: Traffic, has_instances: bool, now_s: float) -> Streak:
        # the loss of an upstream's instances is no recovery from being unable to reach them
        has_instances = has_instances or (self.has_instances and self.is_failing)
        new = Streak(counters.connections, counters.failed + counters.denied, has_instances)
        # the counters of a new proxy begin at 0
        is_new_proxy = new.connections < self.connections or new.errors < self.errors
        before = Streak() if is_new_proxy else self
        # one success must do, because a client with a pool makes no further connection
        if new.connections > before.connections or has_instances != self.has_instances:
            return new
        if new.errors > before.errors:
            return new._replace(period_s=(self.period_s[0] if self.period_s else now_s, now_s))
        if self.period_s is not None and now_s < self.period_s[1] + _KEPT_S:
            return new._replace(period_s=self.period_s)
        return new


class FailingUpstreams:
    """Follows the counters of the proxy."""

    def __init__(self, streaks: dict[str, Streak]) -> None:
        """`streaks`: those of the previous agent, whose restart must not look like a recovery."""
        self.streaks = streaks

    def update(self, traffic: Iterable[Traffic], table: Table, now_s: float) -> list[str]:
        """Returns a `failing_upstream` for each."""
        rows = {
            (each.alloc_id, each.source, each.destination): each
            for each in traffic
            if each.direction == "outbound"
        }
        before, self.streaks = self.streaks, {}
        failing = set()
        for alloc_id, member in table.members.items():
            for listener in member.listeners:
                if not isinstance(listener, Outbound):
                    continue
                key = f"{alloc_id}:{listener.port}"
                unused = Traffic(alloc_id=alloc_id, direction="outbound", source="", destination="")
                counters = rows.get((alloc_id, listener.source, listener.destination), unused)
                has_instances = bool(table.instances.get(listener.proxies))
                streak = before.get(key, Streak()).continued(counters, has_instances, now_s)
                self.streaks[key] = streak
                if streak.is_failing:
                    failing.add(failing_upstream(alloc_id, listener.port, has_instances=streak.has_instances))
        return sorted(failing)
