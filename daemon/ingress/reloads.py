"""Makes a reload of Caddy cost no request.

Theory: Caddy starts new servers beside the old ones, on the same ports. When it stops the old ones, it drops their
handshakes and their idle connections, on which a request may be under way. So the old ones stay for a moment. In that
time the kernel gives all new connections to the new ones, and the old ones end each connection with its next response.
"""

import os
import socket
from ipaddress import ip_address

from daemon.config.settings import IngressNodeSettings
from daemon.ingress.site import Json, Site
from daemon.model.networking.addresses import host_port
from plugins.syscalls import SO_ATTACH_FILTER, SO_ATTACH_REUSEPORT_CBPF, attach_constant_program

#: less than the time for which an instance outlives its place in a route.
OVERLAP_S = 1.5
#: a route that comes before all others.
CLOSE_WHEN_REPLACED: Json = {
    "match": [{"vars": {"{http.shutting_down}": ["true"]}, "header": {"Upgrade": None}}],
    "handle": [{"handler": "headers", "response": {"set": {"Connection": ["close"]}, "deferred": True}}],
}


def _is_wildcard(address: str) -> bool:
    return not address or ip_address(address).is_unspecified


def listen_address(port: int, site: Site) -> str:
    """The address for the next reload.

    Caddy delays the end of a server only if its address goes away, so two spellings of it alternate. Pure.
    """
    address = site.settings.address
    if _is_wildcard(address):
        spellings = f":{port}", f"0.0.0.0:{port}"
    else:
        plain = host_port(address, port)
        spellings = plain, f"tcp{ip_address(address).version}/{plain}"
    return spellings[site.reloads % 2]


def prefer_newer_listener(port: int, settings: IngressNodeSettings) -> None:
    """Make the kernel give all new connections to the second of Caddy's sockets on a port. Raises: OSError.

    A BPF program of their `SO_REUSEPORT` group selects the socket at index 1. A temporary socket joins the
    group to attach that program.
    """
    address = settings.address
    if _is_wildcard(address):
        address = "::" if socket.has_dualstack_ipv6() else "0.0.0.0"
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as member:
        if not os.getuid():
            os.fchown(member.fileno(), settings.uid, -1)
        if address == "::":
            member.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        member.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        member.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        # the temporary socket drops all packets, which clients send again; its closing would reset connections
        attach_constant_program(member.fileno(), SO_ATTACH_FILTER, 0)
        member.bind((address, port))
        member.listen()
        attach_constant_program(member.fileno(), SO_ATTACH_REUSEPORT_CBPF, 1)
