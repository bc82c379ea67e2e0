"""What the agent tells the process that answers HTTP. Pure."""

from __future__ import annotations

import ipaddress

import msgspec


class HttpSetup(msgspec.Struct, frozen=True, kw_only=True):
    """Which requests are answered, and by whom."""

    #: the ipc socket on which the agent serves this process.
    agent: str
    #: file descriptors of the sockets that listen.
    sockets: tuple[int, ...]
    #: IP address of the API; a socket at another address is for metrics only.
    address: str
    #: networks from which requests may come, besides this machine.
    networks: tuple[str, ...] = ()
    serves_metrics: bool = False

    def may_ask(self, client: str) -> bool:
        """Whether a client with this IP address may use the API."""
        try:
            found = ipaddress.ip_address(client)
        except ValueError:
            return False
        found = getattr(found, "ipv4_mapped", None) or found
        return found.is_loopback or any(
            found in ipaddress.ip_network(network, strict=False) for network in self.networks
        )


def is_plain_host(host: str) -> bool:
    """Whether a Host header names this machine by its address, or as localhost. A page that was loaded from elsewhere
    would have its own name there."""
    name = host.rpartition(":")[0] if host.rpartition(":")[2].isdigit() else host
    name = name.strip("[]").lower()
    if name in ("localhost", ""):
        return True
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True
