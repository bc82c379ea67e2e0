"""Decides when a stopping instance has had its last request from this ingress node. Pure.

Theory: Caddy may still choose an instance until it asks for its pool again. From then on, its open requests only
become fewer. WebSockets and event streams are counted under another name, and not waited for.
"""

from collections.abc import Collection, Sequence

from daemon.ingress.forwarding import instance_name
from daemon.model.base import NS_PER_S
from daemon.model.networking.ingress import Departure, Upstream
from daemon.model.networking.route import ROUTE_DELAY_NS, UPSTREAMS_REFRESH_MS

_FORGOTTEN_S = UPSTREAMS_REFRESH_MS / 1000 + 0.05
#: how long the requests of an instance are waited for if any of them may be a stream.
_HIDDEN_STREAMS_S = ROUTE_DELAY_NS / NS_PER_S


class Departures:
    """Follows the departures of the table."""

    def __init__(self) -> None:
        #: by id: since when its instances have been in no pool.
        self._unlisted_s: dict[str, float] = {}
        #: the ids of those that may get their stop signal.
        self.released: set[str] = set()

    def observe(
        self,
        departures: Sequence[Departure],
        listed: Collection[Upstream],
        busy: Collection[str],
        now_s: float,
    ) -> None:
        """`listed`: the instances of all pools. `busy`: the names that have had open requests at `now_s` or later."""
        names = set(map(instance_name, listed))
        unlisted = [each for each in departures if names.isdisjoint(map(instance_name, each.instances))]
        self._unlisted_s = {each.id: self._unlisted_s.get(each.id, now_s) for each in unlisted}
        self.released = set()
        for departure in unlisted:
            is_busy = any(instance_name(instance) in busy for instance in departure.instances)
            if is_busy and not departure.hides_streams:
                continue
            if now_s - self._unlisted_s[departure.id] >= (_HIDDEN_STREAMS_S if is_busy else _FORGOTTEN_S):
                self.released.add(departure.id)
