"""Makes the services of a node that uses its loopback interface reachable for allocations on the bridge. Pure.

A development agent registers its services at 127.0.0.1. Inside a bridge network that is the allocation's own loopback
interface, so an allocation there gets the bridge's address instead, at which the node has the same ports.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from daemon.model.networking.service import ServiceInstance
from daemon.node.network.etc import is_loopback


def substitutes(host_ip: str, gateway: str) -> dict[str, str]:
    """Address of an instance -> the one to use behind this gateway. `gateway` "": the client is not on the bridge."""
    return {host_ip: gateway} if gateway and is_loopback(host_ip) else {}


def substituted(
    instances: tuple[ServiceInstance, ...], addresses: Mapping[str, str]
) -> tuple[ServiceInstance, ...]:
    if not addresses:
        return instances
    return tuple(replace(each, address=addresses.get(each.address, each.address)) for each in instances)
