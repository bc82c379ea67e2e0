"""Reads the addresses of this machine's network interfaces, for address templates."""

import ipaddress
import socket
from pathlib import Path

lazy import psutil

from daemon.template.sources import Interface
from plugins.fingerprint.network import OWN_LINK_PREFIX, default_devices


def machine_interfaces() -> list[Interface]:
    """One entry for each IP address, in the kernel's order. The link to the private network is left out."""
    default, stats = default_devices(Path("/proc/net"))[:1], psutil.net_if_stats()
    return [
        Interface(
            name=name,
            address=each.address.partition("%")[0],
            prefix=int(ipaddress.ip_address(each.netmask)).bit_count() if each.netmask else None,
            flags=frozenset(stats[name].flags.split(",") if name in stats else ()),
            is_default=name in default,
        )
        for name, found in psutil.net_if_addrs().items()
        for each in found
        if each.family in (socket.AF_INET, socket.AF_INET6) and not name.startswith(OWN_LINK_PREFIX)
    ]
