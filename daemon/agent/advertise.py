"""The address at which other agents reach this agent: the configured one, or one found from the routing table."""

import errno
import ipaddress
import socket

from daemon.config.keys import split
from daemon.config.settings import AgentConfig
from daemon.model.errors import InvalidInput, Unavailable
from daemon.model.networking.addresses import host_port

#: documentation addresses (RFC 5737, RFC 3849). The probe only looks up the route to them and sends nothing.
_FAR = {socket.AF_INET: "192.0.2.1", socket.AF_INET6: "2001:db8::1"}


def advertised(config: AgentConfig, service: str, port: int) -> str:
    """`host:port` of a service (`rpc`, `raft`, `serf`, `serf_wan`, `http`) that listens on `port`.

    Raises: InvalidInput when the agent listens on all addresses and no default route tells which one to advertise.
    """
    host, said = split(getattr(config.advertise, service))
    if service in ("serf", "serf_wan"):
        # a server that others reach at another address than its own is there for gossip, too
        host = host or split(config.advertise.rpc)[0]
    host = host or _own_address(config.listens_on(service), service)
    return host_port(host, said or port)


def check_addresses(config: AgentConfig) -> None:
    """Raises Unavailable if a server should listen at an address that this machine does not have."""
    if not config.serves_tcp:
        return
    for service in ("rpc", "raft"):
        if is_missing(address := config.listens_on(service)):
            raise Unavailable(
                f"this machine does not have the address {address}, at which this server listens. If its address has "
                "changed, run `sudo encamp cluster set-address` here. If it is the only server, first run that on "
                "its nodes, with the new address"
            )


def is_missing(address: str) -> bool:
    """Whether this machine cannot listen at an IP address."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
            probe.bind((address, 0))
    except OSError as error:
        return error.errno == errno.EADDRNOTAVAIL
    return False


def _own_address(bind_addr: str, service: str) -> str:
    address = ipaddress.ip_address(bind_addr)
    if not address.is_unspecified:
        return bind_addr
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect((_FAR[family], 9))
            return str(probe.getsockname()[0])
        except OSError as error:
            raise InvalidInput(
                f"the agent listens on {bind_addr}, and this machine has no default route from which to detect "
                f'its address: set the address to advertise, e.g. advertise {{ {service} = "10.0.0.5" }}'
            ) from error
