"""Parses IP addresses, and prints them with a port. Pure."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ipaddress import IPv4Address, IPv6Address


@lru_cache(maxsize=64)  # each HTTP request has its client's address checked several times
def parse_ip(text: str) -> IPv4Address | IPv6Address | None:
    """None if the text is not an IP address."""
    import ipaddress  # every command imports this module, and few parse an address

    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None


def parse_ip_without_zone(text: str) -> IPv4Address | IPv6Address | None:
    return parse_ip(text.partition("%")[0])


def is_loopback(host: str) -> bool:
    return address.is_loopback if (address := parse_ip(host)) else host == "localhost"


def host_port(host: str, port: int | str) -> str:
    """`host:port`, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
