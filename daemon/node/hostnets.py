"""Host networks: selects the machine's addresses for each network that the operator has named. Pure.

Theory: a rule selects addresses by interface, by address range, or both. A network without an address on this machine
is not offered, so that no job that needs it is placed here. When an address appears or disappears, the node registers
again.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping

from daemon.config.settings import HostNetworkSettings
from daemon.model.node import HostNetwork


def host_networks(
    rules: Mapping[str, HostNetworkSettings], addresses: Iterable[tuple[str, str]]
) -> dict[str, HostNetwork]:
    """The networks that have an address. `addresses`: (interface, address), the preferred ones first."""
    known = list(addresses)
    found = {}
    for name, rule in sorted(rules.items()):
        admitted = tuple(
            dict.fromkeys(address for device, address in known if _admits(rule, device, address))
        )
        if admitted:
            found[name] = HostNetwork(name=name, addresses=admitted, reserved_ports=rule.reserved_ports)
    return found


def _admits(rule: HostNetworkSettings, device: str, address: str) -> bool:
    if rule.interface and device != rule.interface:
        return False
    # an address of the other IP version is simply not in the range; this is not an error.
    return not rule.cidr or ipaddress.ip_address(address) in ipaddress.ip_network(rule.cidr, strict=False)
