"""Finds the instances that do not respond, so that they get no requests and are reported.

Theory: an open request may be a long poll, and an abandoned one a slow page. So either only starts a probe. The
instance is ejected if that probe gets no response while another instance responds to the same one. Any response ends
the ejection.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass

from daemon.aio.futures import first
from daemon.aio.scope import Scope
from daemon.ingress.forwarding import instance_name
from daemon.ingress.table import Table
from daemon.ingress.timeouts import Timeouts
from daemon.model.networking.addresses import host_port
from daemon.model.networking.ingress import (
    Frontend,
    IngressConfig,
    ProbeRequest,
    ProbeResult,
    Transport,
    Upstream,
    probe_request,
)

SendProbe = Callable[[Upstream, ProbeRequest, Transport, IngressConfig], Awaitable[ProbeResult]]

TICK_S = 0.5
#: how long a probe may take. The clients of a sticky route lose their sessions with their instance.
_PATIENCE_S, _STICKY_PATIENCE_S = 1.0, 10.0
#: an instance with only long requests, such as WebSockets, is probed this often.
_REPEAT_S = 10.0
#: a shorter silence is no fault: an instance with one worker is silent during each slow request.
_REPORTED_S = 30.0
_PEERS_MAX, _EXAMINED_MAX = 3, 100
_SIGNS_OF_LIFE = (ProbeResult.RESPONDED, ProbeResult.CLOSED)


def _now_s() -> float:
    return asyncio.get_running_loop().time()


@dataclass
class _Silence:
    """An instance that is being examined."""

    since_s: float
    #: of the latest probe; None: the first one is under way.
    result: ProbeResult | None = None
    is_ejected: bool = False


class Outliers:
    """Probes suspect instances, and ejects those that hang. The probes run in `scope`."""

    def __init__(self, scope: Scope, table: Callable[[], Table], send: SendProbe) -> None:
        self._scope = scope
        self._table = table
        self._send = send
        self._silences: dict[Upstream, _Silence] = {}
        self._examinations: dict[str, asyncio.Task[None]] = {}
        self._last_examined_s: dict[str, float] = {}
        self._was_silent: set[str] = set()
        self._timeouts = Timeouts()

    def is_ejected(self, instance: Upstream) -> bool:
        silence = self._silences.get(instance)
        return (silence is not None and silence.is_ejected) or self._timeouts.is_ejected(instance, _now_s())

    def silent(self) -> set[Upstream]:
        """The instances that leave a probe unanswered. One that has no peer is never ejected for that."""
        latest_s = _now_s() - _PATIENCE_S
        return {instance for instance, silence in self._silences.items() if silence.since_s < latest_s}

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
            for instance in self._pool(frontend) if frontend.route.probe else ():
                name = instance_name(instance)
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
            good = {instance for instance in pool if instance_name(instance) in responded}
            bad = {instance for instance in pool if instance_name(instance) in abandoned}
            self._timeouts.observe(pool, good, bad, now_s, is_sticky=bool(frontend.route.sticky))

    def hanging(self) -> dict[str, tuple[str, ...]]:
        """By route: the addresses of the instances that have long been ejected."""
        ejected = {instance for instance, silence in self._lasting_silences().items() if silence.is_ejected}
        ejected |= self._timeouts.repeated()
        return {route_id: tuple(instances) for route_id, instances in self._by_route(ejected).items()}

    def failed_probes(self) -> dict[str, dict[str, ProbeResult]]:
        """By route and address: the instances whose probes have long failed."""
        lasting = self._lasting_silences()
        results = {instance: silence.result for instance, silence in lasting.items() if silence.result}
        return {
            route_id: {address: results[instance] for address, instance in instances.items()}
            for route_id, instances in self._by_route(set(results)).items()
        }

    def _lasting_silences(self) -> dict[Upstream, _Silence]:
        latest_s = _now_s() - _REPORTED_S
        unproven = self._table().unproven
        return {
            instance: silence
            for instance, silence in self._silences.items()
            if silence.since_s < latest_s and instance not in unproven
        }

    def _by_route(self, instances: set[Upstream]) -> dict[str, dict[str, Upstream]]:
        """These instances, by route and address."""
        by_route = {}
        for frontend in self._table().config.frontends if instances else ():
            if own := sorted(instances.intersection(self._pool(frontend))):
                by_route[frontend.route.id] = {host_port(one.address, one.port): one for one in own}
        return by_route

    def _pool(self, frontend: Frontend) -> tuple[Upstream, ...]:
        return self._table().pools.get(frontend.pool, ())

    async def _probe(self, instance: Upstream, frontend: Frontend) -> ProbeResult:
        table = self._table()
        request = table.checks.get(frontend.pool) or probe_request(frontend.route, None)
        return await self._send(instance, request, frontend.transport, table.config)

    async def _examine(self, instance: Upstream, frontend: Frontend) -> None:
        """Probe an instance until it responds, or has left its pool. An ejection lasts only as long as this call."""
        silence = self._silences[instance] = _Silence(_now_s())
        try:
            await first(
                self._await_response(instance, frontend, silence),
                self._eject_later(instance, frontend, silence),
            )
            self._last_examined_s[instance_name(instance)] = _now_s()
        finally:
            if self._silences.get(instance) is silence:
                del self._silences[instance]
            if silence.is_ejected:
                self._timeouts.forget(instance)

    async def _await_response(self, instance: Upstream, frontend: Frontend, silence: _Silence) -> None:
        # some servers close the connection of a request that they do not expect, so they do not hang
        while (result := await self._probe(instance, frontend)) not in _SIGNS_OF_LIFE:
            # the unanswered probes fill the backlog of a program that hangs, which then seems unreachable
            if (silence.result, result) != (ProbeResult.TIMED_OUT, ProbeResult.UNREACHABLE):
                silence.result = result
            await asyncio.sleep(_PATIENCE_S)

    async def _eject_later(self, instance: Upstream, frontend: Frontend, silence: _Silence) -> None:
        """After some patience, eject the instance if one of its peers responds. Returns when it has left its pool."""
        await asyncio.sleep(_STICKY_PATIENCE_S if frontend.route.sticky else _PATIENCE_S)
        while instance in self._pool(frontend):
            if not silence.is_ejected:
                silence.is_ejected = await self._has_responding_peer(instance, frontend)
            await asyncio.sleep(TICK_S if silence.is_ejected else _PATIENCE_S)

    async def _has_responding_peer(self, instance: Upstream, frontend: Frontend) -> bool:
        # a peer that is being examined has probes enough
        peers = [peer for peer in self._pool(frontend) if peer != instance and peer not in self._silences]
        for peer in random.sample(peers, min(len(peers), _PEERS_MAX)):
            if await self._probe(peer, frontend) is ProbeResult.RESPONDED:
                return True
        return False
