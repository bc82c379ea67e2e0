"""Compares the peers that WireGuard has with those that it should have. Pure.

Only the difference is applied, so the sessions and endpoints of the other peers stay.

Source: wg(8).
"""

from collections.abc import Mapping
from typing import NamedTuple

#: keeps the way through a NAT or a firewall open, also while the agent is away.
_KEEPALIVE_S = 15
_NONE = "(none)"


class TunnelPeer(NamedTuple):
    allowed_ips: frozenset[str]
    #: "": not known.
    endpoint: str = ""


class Device(NamedTuple):
    public_key: str
    port: int
    #: by their public keys.
    peers: Mapping[str, TunnelPeer]


class PeerChanges(NamedTuple):
    removed: list[str]
    added: dict[str, TunnelPeer]


def read_dump(text: str) -> Device:
    """`text`: the output of `wg show INTERFACE dump`. Raises: ValueError, which quotes none of it."""
    first, *others = (line.split("\t") for line in text.splitlines() or [""])
    if (
        len(first) != 4
        or not (first[2].isascii() and first[2].isdecimal())
        or any(len(row) != 8 for row in others)
    ):
        raise ValueError("`wg show` has printed something unexpected")
    peers = {
        key: TunnelPeer(frozenset(allowed_ips.split(",")) - {_NONE}, "" if endpoint == _NONE else endpoint)
        for key, _, endpoint, allowed_ips, *_ in others
    }
    return Device(public_key=first[1], port=int(first[2][:5]), peers=peers)


def peer_changes(present: Mapping[str, TunnelPeer], wanted: Mapping[str, TunnelPeer]) -> PeerChanges:
    """An endpoint counts only for a new peer, because WireGuard follows a peer to its new address."""
    kept = {
        key for key in present.keys() & wanted.keys() if present[key].allowed_ips == wanted[key].allowed_ips
    }
    return PeerChanges(
        removed=sorted(present.keys() - kept),
        added={key: peer for key, peer in wanted.items() if key not in kept},
    )


def peer_sections(peers: Mapping[str, TunnelPeer]) -> str:
    """For `wg addconf`."""
    lines = []
    for key, peer in peers.items():
        lines += ["[Peer]", f"PublicKey={key}", f"AllowedIPs={','.join(sorted(peer.allowed_ips))}"]
        lines.append(f"PersistentKeepalive={_KEEPALIVE_S}")
        if peer.endpoint:
            lines.append(f"Endpoint={peer.endpoint}")
    return "".join(f"{line}\n" for line in lines)
