"""What a node knows about its path to one peer, and what it tries next. Pure.

Theory: each round has a small probe and one of full size. If only the small one returns, a survey sends all sizes. A
new pair begins with a low MTU, so no connection hangs before the first survey. A silent peer is tried at each of its
addresses in turn. It may then respond at a worse one than before, so one that has left its first address is tried
there again a few times.
"""

from collections.abc import Mapping

from daemon.model.base import Wire
from daemon.model.networking.private_network import PairState, Peer, host_of
from daemon.node.network.private.layout import MTU_MAX

SMALL = 64
#: WireGuard pads to multiples of 16. The first MTU fits into the smallest packet of IPv6.
_FIRST_MTU = 1200
_SIZES = (MTU_MAX, *range(1408, _FIRST_MTU - 1, -16), 1104, 1008, 896, 576)
_LOST_FULL_MAX = 2
#: a path with a lower MTU may have become wider.
_SURVEY_S = 300.0
#: a pair is broken after so much silence, and at least so many rounds; this process may have been suspended.
_BROKEN_S, _BROKEN_ROUNDS = 15.0, 3
_SILENT_ROUNDS = 2
#: WireGuard repeats its handshake every five seconds.
_TRY_S = 6.0
#: a return to the first address can fail by chance, because WireGuard follows the packets that are still under way.
_RETURNS, _RETURN_S = 8, 12.0


class Path(Wire, frozen=True, kw_only=True):
    """What is worth keeping for the next agent."""

    #: where the peer has last responded.
    endpoint: str = ""
    mtu: int = _FIRST_MTU


class Pair:
    """`peer` follows the map."""

    def __init__(self, peer: Peer, path: Path, now_s: float) -> None:
        self.peer = peer
        self.path = path
        self.delay_s = 0.0
        self.has_responded = False
        self._is_surveyed = False
        self._silent_rounds = 0
        self._silent_since_s = now_s
        self._lost_full = 0
        self._survey_s = now_s
        self._tries = 0
        self._try_s = now_s + _TRY_S
        self._returns_left = 0
        self._return_s = now_s
        self._is_returning = False

    def follow(self, peer: Peer, now_s: float) -> None:
        """A peer that is back has time to connect."""
        if self.peer.is_lost and not peer.is_lost and self.is_silent:
            self.has_responded = False
            self._silent_since_s = now_s
        self.peer = peer

    @property
    def endpoints(self) -> list[str]:
        """Where the peer may be, the likeliest first."""
        seen = self.peer.sighting.endpoint if self.peer.sighting is not None else ""
        return list(dict.fromkeys(filter(None, (self.path.endpoint, *self.peer.endpoints, seen))))

    @property
    def is_silent(self) -> bool:
        return self._silent_rounds >= _SILENT_ROUNDS

    @property
    def is_responding(self) -> bool:
        """Whether the last round has had a reply."""
        return self.has_responded and not self._silent_rounds

    def state(self, now_s: float) -> PairState:
        if self.peer.is_lost and (self.is_silent or not self.has_responded):
            return PairState.PEER_DOWN
        if self._silent_rounds >= _BROKEN_ROUNDS and now_s - self._silent_since_s >= _BROKEN_S:
            return PairState.BROKEN
        return PairState.CONNECTED if self.has_responded and self._is_surveyed else PairState.CONNECTING

    def needs_survey(self, now_s: float) -> bool:
        return self.is_responding and now_s >= self._survey_s

    def probe_sizes(self, *, is_survey: bool) -> tuple[int, ...]:
        if is_survey:
            return (SMALL, *_SIZES)
        return (SMALL, self.path.mtu) if self.is_responding else (SMALL,)

    def hear(self, sent: tuple[int, ...], delays_s: Mapping[int, float], now_s: float) -> None:
        """Take the result of a round. `delays_s`: by the size of each probe that has returned."""
        if not delays_s:
            self._silent_rounds += 1
            return
        self.has_responded = True
        self.delay_s = min(delays_s.values())
        self._silent_rounds = self._tries = 0
        self._silent_since_s = now_s
        self._try_s = now_s + _BROKEN_S
        if sent[1:] == _SIZES:
            mtu = max(*delays_s, _SIZES[-1])
            self.path = Path(endpoint=self.path.endpoint, mtu=mtu)
            self._survey_s = now_s + _SURVEY_S
            self._is_surveyed = True
            self._lost_full = 0
        elif self.path.mtu in sent:
            self._lost_full = 0 if self.path.mtu in delays_s else self._lost_full + 1
            if self._lost_full >= _LOST_FULL_MAX:
                self._survey_s = now_s

    def see(self, endpoint: str) -> None:
        """Take the endpoint that WireGuard has. It is only a guess unless the peer responds."""
        if not self.is_responding or not endpoint:
            return
        if self._is_first(endpoint):
            self._returns_left = 0
        elif self._is_first(self.path.endpoint) and not self.peer.is_behind_nat:
            self._returns_left = _RETURNS
        self.path = Path(endpoint=endpoint, mtu=self.path.mtu)

    def _is_first(self, endpoint: str) -> bool:
        return host_of(endpoint) in map(host_of, self.peer.endpoints[:1])

    def next_endpoint(self, now_s: float) -> str:
        """Another address to try now; "": none."""
        was_returning, self._is_returning = self._is_returning, False
        if was_returning and not self.is_responding:
            return self.path.endpoint
        if self._returns_left and self.is_responding and now_s >= self._return_s:
            self._returns_left -= 1
            self._return_s = now_s + _RETURN_S
            self._is_returning = True
            return next(iter(self.peer.endpoints), "")
        endpoints = self.endpoints
        if not endpoints or not self.is_silent or now_s < self._try_s:
            return ""
        self._tries += 1
        self._try_s = now_s + _TRY_S
        return endpoints[self._tries % len(endpoints)]

    def is_detour(self, now_s: float) -> bool:
        """Whether routes and the mesh take the tunnel: the peer responds elsewhere than at the address of its ports."""
        if not self.path.endpoint or self._is_first(self.path.endpoint):
            return False
        # that address may still work, unless it belongs to another network
        return self.peer.is_behind_nat or self.state(now_s) in (PairState.CONNECTED, PairState.CONNECTING)


def remedy(own: Peer, peer: Peer, port: int) -> str:
    """For a broken pair."""
    if own.is_behind_nat and peer.is_behind_nat:
        return (
            f"both are behind NAT, and there is no relay; forward UDP port {port} to one of them, and set its "
            "client.private_network_endpoint"
        )
    reachable = [node for node in (own, peer) if not node.is_behind_nat]
    names = " and ".join(sorted(node.name for node in reachable))
    advice = f"open UDP port {port} in the firewalls of {names}"
    if peer.sighting is None or own.sighting is None:
        advice += "; where the public address is not on the machine, set client.private_network_endpoint"
    return advice
