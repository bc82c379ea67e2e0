"""Finds a program of the machine whose connections a mapped port would take. Blocking.

Theory: a mapping is a packet rule, so the kernel reports no conflict. But it refuses to bind a socket there.
"""

import errno
import socket
from collections.abc import Iterable
from contextlib import suppress

import psutil

from daemon.model.networking.addresses import host_port, is_loopback
from daemon.node.network.plan import LOCALHOST, Mapping
from daemon.node.network.programs import NetworkProblem


def hidden_listener(mapping: Mapping, *, has_ipv6: bool) -> str:
    """A clause such as `sshd listens at 10.0.0.1:22/tcp`, or ""."""
    for protocol in mapping.protocols:
        for address in _suspects(mapping, protocol, has_ipv6=has_ipv6):
            if _is_taken(address, mapping.port, protocol):
                program = _program(address, mapping.port, protocol)
                return f"{program} listens at {host_port(address, mapping.port)}/{protocol}"
    return ""


def require_addresses(addresses: Iterable[str]) -> None:
    """Raises NetworkProblem unless the machine has them all."""
    for address in addresses:
        try:
            with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
                probe.bind((address, 0))
        except OSError:
            raise NetworkProblem(
                f"this node has no address {address}; constrain the job to the one that has"
            ) from None


def _suspects(mapping: Mapping, protocol: str, *, has_ipv6: bool) -> list[str]:
    """The mapped addresses, unless the port is free at all of them. Listing them is slow on a full node."""
    if mapping.host_ip:
        return [mapping.host_ip]
    wildcards = (
        {socket.AF_INET: "0.0.0.0", socket.AF_INET6: "::"} if has_ipv6 else {socket.AF_INET: "0.0.0.0"}
    )
    if not any(_is_taken(wildcard, mapping.port, protocol) for wildcard in wildcards.values()):
        return []
    entries = (entry for entries in psutil.net_if_addrs().values() for entry in entries)
    own = [entry.address for entry in entries if entry.family in wildcards and not is_loopback(entry.address)]
    return [*own, *LOCALHOST]


def _is_taken(address: str, port: int, protocol: str) -> bool:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM) as probe:
            # for UDP, this option would share the port
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, protocol == "tcp")
            probe.bind((address, port))
    except OSError as error:
        return error.errno == errno.EADDRINUSE and bool(_listening(address, port, protocol))
    return False


def _listening(address: str, port: int, protocol: str) -> list[int | None]:
    """The pids. Outgoing and closed connections occupy a port too, but lose nothing to a mapping."""
    wildcards = ("0.0.0.0", "::")
    return [
        each.pid
        for each in psutil.net_connections("tcp" if protocol == "tcp" else "udp")
        if each.laddr and each.laddr.port == port and not each.raddr
        if address in wildcards or each.laddr.ip.removeprefix("::ffff:") in (address, *wildcards)
    ]


def _program(address: str, port: int, protocol: str) -> str:
    for pid in filter(None, _listening(address, port, protocol)):
        with suppress(psutil.Error):
            return f"{psutil.Process(pid).name()} (pid {pid})"
    return "a program"
