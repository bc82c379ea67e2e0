"""Addresses: what a text means, what others are told about this member, and whether two members reach each other."""

import asyncio
import ipaddress
import socket

from gossip.config import Config
from gossip.errors import ConfigError
from gossip.model import Address

_RESOLVE_S = 5.0
_ROUTES = ((socket.AF_INET, "192.0.2.1"), (socket.AF_INET6, "2001:db8::1"))
"""Addresses from the ranges for documentation. Nothing is sent to them: only the route is looked up."""


def split(address: str, port: int) -> Address:
    """Split `host`, `host:port`, `[v6]` or `[v6]:port` into host and port."""
    host, colon, tail = address.rpartition(":")
    if address.startswith("[") and address.endswith("]"):
        return address[1:-1], port
    if colon and tail.isascii() and tail.isdigit() and (":" not in host or host.endswith("]")):
        return host.strip("[]"), int(tail)
    return address, port


def join_text(address: Address) -> str:
    """The text that `split` turns into this address."""
    host, port = address
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


async def resolve(address: str, port: int) -> list[Address]:
    """All addresses that a text means; empty when its name is not known."""
    host, port = split(address, port)
    try:
        return [(str(ipaddress.ip_address(host)), port)]
    except ValueError:
        pass
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(_RESOLVE_S):
            found = await loop.getaddrinfo(host, port, type=socket.SOCK_DGRAM)
    except OSError, TimeoutError, UnicodeError:
        return []
    return list(dict.fromkeys((str(entry[4][0]), int(entry[4][1])) for entry in found))


def told_host(config: Config, host: str) -> str:
    """The host that other members are told: this one, or that of the default route if it is a wildcard.

    Raises: ConfigError when there is no such route.
    """
    if not ipaddress.ip_address(host).is_unspecified:
        return host
    for family, somewhere in _ROUTES if ":" in host else _ROUTES[:1]:
        found = route_source(family, somewhere)
        if found and not _is_loopback(found):
            return found
    raise ConfigError(
        f"member {config.name!r} listens on {host}, and no default route shows at which address others reach it: "
        "set advertise_host to this machine's address in their network (127.0.0.1 if all run on this machine)"
    )


def route_source(family: socket.AddressFamily, target: str) -> str:
    """The own address from which packets to the target would be sent; empty without a route."""
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((target, 9))
            return str(probe.getsockname()[0])
    except OSError:
        return ""


def out_of_reach(config: Config, own: Address, target: Address) -> str:
    """Why this member and the target could not exchange packets, and what to configure; empty when they can."""
    here, there = own[0], target[0]
    if config.host != "::" and (":" in here) != (":" in there):
        family = "IPv6" if ":" in here else "IPv4"
        return f"this member listens on {family} only: set host to '::', or give an {family} address"
    if _is_loopback(here) and not _is_loopback(there) and not _is_local(there):
        return f"others cannot reach this member at {here}: set host or advertise_host to an address in their network"
    return ""


def _is_loopback(host: str) -> bool:
    return ipaddress.ip_address(host).is_loopback


def _is_local(host: str) -> bool:
    """Whether an address belongs to this machine."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind((host, 0))
    except OSError:
        return False
    return True
