"""Finds the instances that respond to probes but not to clients, as with an exhausted database pool. Pure.

Theory: only a client's request can show that such an instance has recovered. So it is ejected for a time, which doubles
whenever its next request fails too.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from daemon.model.networking.ingress import Upstream

#: the second number holds for a minute after a timeout at a working instance, which shows that some URL is slow.
_IN_A_ROW, _IN_A_ROW_IF_USUAL, _USUAL_S = 3, 12, 60.0
_FIRST_S, _LONGEST_S = 30.0, 300.0
_KEPT_S = 2 * _LONGEST_S


@dataclass
class _Series:
    """The timeouts of an instance since its last response."""

    count: int = 0
    last_s: float = 0.0
    #: another instance has responded meanwhile, so the cause is not one that all share.
    have_peers_responded: bool = False
    ejection_s: float = 0.0
    until_s: float = 0.0


class Timeouts:
    """A timeout is a request that its client has given up without any response."""

    def __init__(self) -> None:
        self._series: dict[Upstream, _Series] = {}
        #: when an instance has responded after a timeout.
        self._recovered_s: dict[Upstream, float] = {}

    def __bool__(self) -> bool:
        return bool(self._series)

    def observe(
        self,
        pool: Sequence[Upstream],
        responded: Collection[Upstream],
        timed_out: Collection[Upstream],
        now_s: float,
        *,
        is_sticky: bool = False,
    ) -> None:
        """Count timeouts, and eject an instance that has several in a row while others respond.

        `responded` and `timed_out`: instances of this pool, since the last call.
        """
        # more timeouts are needed if an ejection would end sticky sessions, or if an instance has recently
        # responded after a timeout, which suggests a slow URL
        is_lenient = is_sticky or not self._recovered_s.keys().isdisjoint(pool)
        needed = _IN_A_ROW_IF_USUAL if is_lenient else _IN_A_ROW
        for instance in pool:
            if instance in responded:
                ended_series = self._series.pop(instance, None)
                if ended_series is not None or instance in timed_out:
                    self._recovered_s[instance] = now_s
                continue
            series = self._series.get(instance, _Series())
            if responded:
                series.have_peers_responded = True
            # count no timeout during an ejection, nor twice for an instance that is in several pools
            if instance not in timed_out or now_s <= max(series.until_s, series.last_s):
                continue
            self._series[instance] = series
            series.count += 1
            series.last_s = now_s
            if series.count >= needed and series.have_peers_responded:
                series.ejection_s = min(2 * series.ejection_s, _LONGEST_S) if series.ejection_s else _FIRST_S
                series.until_s = now_s + series.ejection_s
                series.have_peers_responded = False

    def forget(self, instance: Upstream) -> None:
        self._series.pop(instance, None)

    def expire(self, now_s: float, listed: Collection[Upstream]) -> None:
        """Forget old timeouts, and those of instances that are no longer listed.

        `listed`: the instances of all pools. One that returns to its pool has been restarted or replaced.
        """
        self._recovered_s = {
            instance: at_s for instance, at_s in self._recovered_s.items() if at_s > now_s - _USUAL_S
        }
        self._series = {
            instance: series
            for instance, series in self._series.items()
            if instance in listed and series.last_s > now_s - _KEPT_S
        }

    def is_ejected(self, instance: Upstream, now_s: float) -> bool:
        return instance in self._series and now_s < self._series[instance].until_s

    def repeated(self) -> set[Upstream]:
        """The instances that have failed again after an ejection."""
        return {instance for instance, series in self._series.items() if series.ejection_s > _FIRST_S}
