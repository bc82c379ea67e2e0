"""All that is needed to go on answering in place of an agent: for its standby process, and for the next agent.

The reader may be of a newer version than the writer: add fields only with defaults that mean "as before".
"""

import ipaddress
import socket
from collections.abc import Sequence

from daemon.api.templates import Found
from daemon.model.base import Wire
from daemon.model.networking.consul import LocalAgent
from daemon.node.consul.clients import Clients, Containers
from daemon.node.dns.aliases import Aliases, JobAliases
from daemon.node.dns.consul import ConsulNames
from daemon.node.dns.lookup import Lookup
from daemon.node.dns.responder import Listener, Port, Responder

#: the socket in the node's state directory. Whoever connects gets one byte with all sockets, and then the snapshot.
SOCKET = "dns.sock"
#: the most descriptors in one message; unix(7).
SOCKETS_MAX = 252


class PortRules(Wire, frozen=True, kw_only=True):
    """A `Port`. Its clients are either a subnet, or the node with its containers."""

    subnet: str = ""
    containers: Containers = Containers()
    forwards: bool = False
    substitutes: dict[str, str] = {}


class Snapshot(Wire, frozen=True, kw_only=True):
    """Each of the `ports` comes with two sockets: TCP, then UDP."""

    ports: tuple[PortRules, ...] = ()
    known: tuple[tuple[str, str, Found], ...] = ()
    aliases: tuple[JobAliases, ...] = ()
    #: None: names below `consul.` are not ours.
    consul: LocalAgent | None = None
    consul_namespaces: tuple[str, ...] = ()
    bridge: str = ""


def take(names: Responder, lookup: Lookup, aliases: Aliases) -> tuple[Snapshot, tuple[int, ...]]:
    """The snapshot of a name server, and the descriptors of its sockets."""
    listeners, consul = list(names.listeners.values())[: SOCKETS_MAX // 2], names.consul
    snapshot = Snapshot(
        ports=tuple(_rules(each.how) for each in listeners),
        known=lookup.known(),
        aliases=aliases.of_jobs(),
        consul=consul.agent if consul else None,
        consul_namespaces=consul.namespaces if consul else (),
        bridge=names.bridge,
    )
    return snapshot, tuple(sock.fileno() for each in listeners for sock in (each.tcp, each.udp))


def resume(
    snapshot: Snapshot, fds: Sequence[int], names: Responder, lookup: Lookup, aliases: Aliases
) -> None:
    """Let a new name server answer as the one of the snapshot did. It then owns the descriptors."""
    names.bridge = snapshot.bridge
    lookup.adopt(snapshot.known)
    aliases.inherited = snapshot.aliases
    if snapshot.consul is not None:
        names.consul = ConsulNames(lookup, snapshot.consul_namespaces, snapshot.consul)
    for at, rules in enumerate(snapshot.ports):
        tcp, udp = (socket.socket(fileno=fd) for fd in fds[2 * at : 2 * at + 2])
        for each in (tcp, udp):
            each.setblocking(False)
            each.set_inheritable(False)
        own = Clients()
        own.containers = rules.containers
        how = Port(
            ipaddress.IPv4Network(rules.subnet) if rules.subnet else own, rules.forwards, rules.substitutes
        )
        names.serve(Listener(tcp, udp, how, is_inherited=True))


def _rules(port: Port) -> PortRules:
    clients = port.clients
    return PortRules(
        subnet="" if isinstance(clients, Clients) else str(clients),
        containers=clients.containers if isinstance(clients, Clients) else Containers(),
        forwards=port.forwards,
        substitutes=dict(port.substitutes),
    )
