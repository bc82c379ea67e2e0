"""Finds the instances that accept connections but do not respond, so that they get no requests.

Theory: an open request may be a long poll, and an abandoned one a slow page. So either only starts a probe. The
instance is ejected if that probe gets no response while another instance responds to the same one. Any response ends
the ejection.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import lru_cache

from daemon.aio.futures import first
from daemon.aio.scope import Scope
from daemon.ingress.forwarding import host_name
from daemon.ingress.table import Table
from daemon.ingress.timeouts import Timeouts
from daemon.model.addresses import host_port
from daemon.model.ingress import Frontend, IngressConfig, Upstream

Probe = Callable[[Upstream, Frontend, IngressConfig], Awaitable[bool]]

TICK_S = 0.5
#: how long a probe may take. The clients of a sticky route lose their sessions with their instance.
_PATIENCE_S, _STICKY_PATIENCE_S = 1.0, 10.0
#: an instance with only long requests, such as WebSockets, is probed this often.
_REPEAT_S = 10.0
#: a shorter ejection is no fault: an instance with one worker is silent during each slow request.
_REPORTED_S = 30.0
_PEERS_MAX, _EXAMINED_MAX = 3, 100


@lru_cache(8192)
def _name(instance: Upstream) -> str:
    """The instance's name in Caddy's log and admin API."""
    return f"{host_name(instance)}:{instance.port}"


def _now_s() -> float:
    return asyncio.get_running_loop().time()


class Outliers:
    """Probes suspect instances, and ejects those that hang. The probes run in `scope`."""

    def __init__(self, scope: Scope, table: Callable[[], Table], probe: Probe) -> None:
        self._scope = scope
        self._table = table
        self._probe = probe
        #: instance -> since when.
        self._ejected: dict[Upstream, float] = {}
        self._examinations: dict[str, asyncio.Task[None]] = {}
        self._last_examined_s: dict[str, float] = {}
        self._was_silent: set[str] = set()
        self._timeouts = Timeouts()

    def is_ejected(self, instance: Upstream) -> bool:
        return instance in self._ejected or self._timeouts.is_ejected(instance, _now_s())

    def observe(
        self,
        frontends: Sequence[Frontend],
        *,
        busy: set[str],
        responded: set[str],
        abandoned: Collection[str],
    ) -> None:
        """Probe the instances that a client has given up on, or that were busy and silent for two ticks.

        Called at each tick with the routes that are in use. `busy`: the instances that have open requests.
        """
        if abandoned or self._timeouts:
            self._count_timeouts(frontends, responded, abandoned)
        for name in responded & self._examinations.keys():
            self._examinations[name].cancel()
        self._examinations = {name: task for name, task in self._examinations.items() if not task.done()}
        recent_s = _now_s() - _REPEAT_S
        self._last_examined_s = {
            name: at_s
            for name, at_s in self._last_examined_s.items()
            if at_s > recent_s and name not in responded
        }
        silent = busy - responded
        long_silent = (silent & self._was_silent) - self._last_examined_s.keys()
        self._was_silent = silent
        suspects = long_silent.union(abandoned) - responded
        if suspects:
            self._start_probes(frontends, suspects)

    def _start_probes(self, frontends: Sequence[Frontend], suspects: set[str]) -> None:
        """Examine each suspect instance that is not being examined yet, up to `_EXAMINED_MAX` at once."""
        for frontend in frontends:
            for instance in self._pool(frontend):
                name = _name(instance)
                if (
                    name in suspects
                    and name not in self._examinations
                    and len(self._examinations) < _EXAMINED_MAX
                ):
                    self._examinations[name] = self._scope.spawn(self._examine(instance, frontend), "probe")

    def _count_timeouts(
        self, frontends: Sequence[Frontend], responded: set[str], abandoned: Collection[str]
    ) -> None:
        now_s = _now_s()
        self._timeouts.expire(now_s, {instance for pool in self._table().pools.values() for instance in pool})
        for frontend in frontends:
            pool = self._pool(frontend)
            good = {instance for instance in pool if _name(instance) in responded}
            bad = {instance for instance in pool if _name(instance) in abandoned}
            self._timeouts.observe(pool, good, bad, now_s, is_sticky=bool(frontend.route.sticky))

    def hanging(self) -> dict[str, tuple[str, ...]]:
        """By route: the addresses of the instances that have long been ejected."""
        lasting = {instance for instance, at_s in self._ejected.items() if at_s < _now_s() - _REPORTED_S}
        lasting |= self._timeouts.repeated()
        if not lasting:
            return {}
        by_route = {}
        for frontend in self._table().config.frontends:
            if instances := sorted(lasting.intersection(self._pool(frontend))):
                by_route[frontend.route.id] = tuple(host_port(each.address, each.port) for each in instances)
        return by_route

    def _pool(self, frontend: Frontend) -> tuple[Upstream, ...]:
        return self._table().pools.get(frontend.pool, ())

    async def _responds(self, instance: Upstream, frontend: Frontend) -> bool:
        return await self._probe(instance, frontend, self._table().config)

    async def _examine(self, instance: Upstream, frontend: Frontend) -> None:
        """Probe an instance until it responds. An ejection lasts only as long as this call."""
        try:
            await first(self._await_response(instance, frontend), self._eject_later(instance, frontend))
            self._last_examined_s[_name(instance)] = _now_s()
        finally:
            if self._ejected.pop(instance, None) is not None:
                self._timeouts.forget(instance)

    async def _await_response(self, instance: Upstream, frontend: Frontend) -> None:
        while not await self._responds(instance, frontend):  # noqa: ASYNC110 - repeats the probe
            await asyncio.sleep(_PATIENCE_S)

    async def _eject_later(self, instance: Upstream, frontend: Frontend) -> None:
        """After some patience, eject the instance if one of its peers responds.

        Returns if no other instance responds either, or when this one has left its pool.
        """
        await asyncio.sleep(_STICKY_PATIENCE_S if frontend.route.sticky else _PATIENCE_S)
        peers = [peer for peer in self._pool(frontend) if peer != instance and peer not in self._ejected]
        random.shuffle(peers)
        peers.sort(key=lambda peer: _name(peer) in self._examinations)
        for peer in peers[:_PEERS_MAX]:
            if await self._responds(peer, frontend):
                self._ejected[instance] = _now_s()
                break
        else:
            return
        while instance in self._pool(frontend):  # noqa: ASYNC110 - the table has no event
            await asyncio.sleep(TICK_S)
