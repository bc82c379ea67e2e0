"""The loop that probes the peers, and tries other addresses for those that are silent."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from itertools import islice

from daemon.aio.threads import in_thread
from daemon.model.networking.private_network import PairState
from daemon.node.network.private.core import MemberCore
from daemon.node.network.private.layout import Place
from daemon.node.network.private.pairs import Pair
from daemon.node.network.private.ping import ping
from daemon.node.network.private.router import Router
from daemon.node.network.programs import NetworkProblem

#: between two rounds: at least, for each peer, and while a pair is new or has a survey to come.
_ROUND_S, _PER_PEER_S, _HURRIED_S = 2.0, 0.04, 0.25
_REPLY_S = 1.0
_SURVEYS_MAX = 8
#: how often WireGuard is asked whether a peer has moved.
_READ_S = 10.0


class Prober:
    """`after_round` gets True if the router or its tunnel is missing."""

    def __init__(self, core: MemberCore, router: Router, after_round: Callable[[bool], None]) -> None:
        self._core = core
        self._router = router
        self._after_round = after_round
        self._now_s = asyncio.get_running_loop().time
        self._read_s = 0.0

    async def run(self) -> None:
        """Runs for ever."""
        due_s = 0.0
        while True:
            place, pairs = self._core.place, dict(self._core.pairs)
            now_s = self._now_s()
            if now_s < due_s:
                pairs = {key: pair for key, pair in pairs.items() if _is_hurried(pair, now_s)}
            else:
                due_s = now_s + max(_ROUND_S, _PER_PEER_S * len(pairs))
            if place is not None and pairs:
                await self._round(place, pairs)
            await asyncio.sleep(_HURRIED_S)

    async def _round(self, place: Place, pairs: dict[str, Pair]) -> None:
        now_s = self._now_s()
        surveys = set(islice((key for key, pair in pairs.items() if pair.needs_survey(now_s)), _SURVEYS_MAX))
        addresses = {key: place.settings.router_address(pair.peer.slot) for key, pair in pairs.items()}
        sizes = {addresses[key]: pair.probe_sizes(is_survey=key in surveys) for key, pair in pairs.items()}
        router = self._router
        try:
            delays_s = await in_thread(ping, router.path, place.router, router.names.tunnel, sizes, _REPLY_S)
            is_broken = False
        except OSError:
            delays_s, is_broken = {}, True
        has_new_replies = any(
            addresses[key] in delays_s and not pair.is_responding for key, pair in pairs.items()
        )
        # read before the pairs count as responding, so that none is reported with an outdated endpoint
        endpoints = await self._endpoints() if delays_s and (has_new_replies or now_s >= self._read_s) else {}
        for key, pair in pairs.items():
            pair.hear(sizes[addresses[key]], delays_s.get(addresses[key], {}), self._now_s())
            pair.see(endpoints.get(key, ""))
        if not is_broken:
            await self._try_next_endpoints()
        self._after_round(is_broken)

    async def _endpoints(self) -> dict[str, str]:
        self._read_s = self._now_s() + _READ_S
        # the router's own loop reports a tunnel that cannot be read
        with suppress(NetworkProblem):
            device = await in_thread(self._router.tunnel.read)
            return {key: peer.endpoint for key, peer in device.peers.items()}
        return {}

    async def _try_next_endpoints(self) -> None:
        tries = ((key, pair.next_endpoint(self._now_s())) for key, pair in self._core.pairs.items())
        if endpoints := {key: endpoint for key, endpoint in tries if endpoint}:
            with suppress(NetworkProblem):
                await in_thread(self._router.tunnel.try_endpoints, endpoints)


def _is_hurried(pair: Pair, now_s: float) -> bool:
    return pair.state(now_s) is PairState.CONNECTING or pair.needs_survey(now_s)
