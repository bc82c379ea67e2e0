"""Decides when a stopping instance has had its last request from this ingress node, and whether one is slow. Pure.

Theory: Caddy may still choose an instance until it asks for its pool again. From then on, its open requests only
become fewer. WebSockets and event streams are counted under another name, and not waited for.

New requests are held meanwhile. So for a slow request, the instance gets overtime: the leader lists it again, and it
gets new requests under a third name. When those from before its stop have ended, it is unlisted for good.
"""

from collections.abc import Collection, Sequence

from daemon.ingress.forwarding import OVERTIME, instance_name
from daemon.model.base import NS_PER_S
from daemon.model.networking.ingress import Departure, Upstream
from daemon.model.networking.route import REQUEST_DRAIN_NS, ROUTE_DELAY_NS, UPSTREAMS_REFRESH_MS

_FORGOTTEN_S = UPSTREAMS_REFRESH_MS / 1000 + 0.05
#: how long the requests of an instance are waited for if any of them may be a stream.
_HIDDEN_STREAMS_S = ROUTE_DELAY_NS / NS_PER_S
#: so long after the stop, a request from before it is slow, and then has had its time.
_SLOW_S, _EXPIRED_S = 1.0, REQUEST_DRAIN_NS / NS_PER_S


def _is_busy(departure: Departure, busy: Collection[str], kind: str = "") -> bool:
    return any(instance_name(instance, kind) in busy for instance in departure.instances)


class Departures:
    """Follows the departures of the table."""

    def __init__(self) -> None:
        #: by id: since when it is known.
        self._began_s: dict[str, float] = {}
        #: by receipt: since when its instances have been in no pool.
        self._unlisted_s: dict[str, float] = {}
        #: the receipts of those that may get their stop signal.
        self.released: set[str] = set()
        #: the ids of those that should serve others while a request ends.
        self.slow: set[str] = set()

    def observe(
        self,
        departures: Sequence[Departure],
        listed: Collection[Upstream],
        busy: Collection[str],
        now_s: float,
        silent: Collection[Upstream] = (),
    ) -> None:
        """`listed`: the instances of all pools. `busy`: the names that have had open requests at `now_s` or later.

        `silent`: the instances that do not respond, so that new requests are better held.
        """
        names = set(map(instance_name, listed))
        unlisted = [each for each in departures if names.isdisjoint(map(instance_name, each.instances))]
        self._began_s = {each.id: self._began_s.get(each.id, now_s) for each in departures}
        self._unlisted_s = {each.receipt: self._unlisted_s.get(each.receipt, now_s) for each in unlisted}
        self.released = {each.receipt for each in unlisted if self._is_done(each, busy, now_s)}
        responsive = (each for each in departures if set(each.instances).isdisjoint(silent))
        self.slow = {each.id for each in responsive if self._is_slow(each, busy, now_s)}

    def _has_early_request(self, departure: Departure, busy: Collection[str], now_s: float) -> bool:
        """Whether a request from before its stop is open, and has time left."""
        return _is_busy(departure, busy) and now_s - self._began_s[departure.id] < _EXPIRED_S

    def _is_slow(self, departure: Departure, busy: Collection[str], now_s: float) -> bool:
        if departure.hides_streams or now_s - self._began_s[departure.id] < _SLOW_S:
            return False
        return self._has_early_request(departure, busy, now_s)

    def _is_done(self, departure: Departure, busy: Collection[str], now_s: float) -> bool:
        unlisted_for_s = now_s - self._unlisted_s[departure.receipt]
        if self._has_early_request(departure, busy, now_s) or _is_busy(departure, busy, OVERTIME):
            return departure.hides_streams and unlisted_for_s >= _HIDDEN_STREAMS_S
        return unlisted_for_s >= _FORGOTTEN_S
