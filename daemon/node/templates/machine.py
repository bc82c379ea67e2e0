"""The machine's network addresses, for the function `sockaddr`."""

from __future__ import annotations

from dataclasses import replace

from daemon.config.interfaces import machine_interfaces
from daemon.template.sources import Interface


def interfaces(host_ip: str) -> list[Interface]:
    """All addresses. The node's own one, `host_ip`, counts as that of the default route."""
    return [replace(each, is_default=each.address == host_ip) for each in machine_interfaces()]
