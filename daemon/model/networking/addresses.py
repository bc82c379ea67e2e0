"""Parses IP addresses, and prints them with a port. Pure."""

from functools import lru_cache
lazy import ipaddress
lazy from ipaddress import IPv4Address, IPv6Address, ip_network

from plugins.private_ranges import PRIVATE_RANGES

#: how the names of the interfaces for containers and virtual machines begin.
CONTAINER_BRIDGES = ("docker", "br-", "podman", "cni", "virbr", "lxdbr")


@lru_cache(maxsize=64)  # each HTTP request has its client's address checked several times
def parse_ip(text: str) -> IPv4Address | IPv6Address | None:
    """None if the text is not an IP address."""
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None


def parse_ip_without_zone(text: str) -> IPv4Address | IPv6Address | None:
    return parse_ip(text.partition("%")[0])


def is_loopback(host: str) -> bool:
    return address.is_loopback if (address := parse_ip(host)) else host == "localhost"


def is_public(host: str) -> bool:
    """Whether it is an address outside the ranges for private networks."""
    address = parse_ip(host)
    if address is None or address.is_loopback or address.is_link_local or address.is_unspecified:
        return False
    return not any(address in ip_network(each) for each in PRIVATE_RANGES)


def host_port(host: str, port: int | str) -> str:
    """`host:port`, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
