"""The joining machine's side of a join token: it verifies the cluster, checks that it fits, and gets its keys."""

import asyncio
import secrets
import select
import time
from collections.abc import Iterable, Sequence
from contextlib import closing
from typing import Any

import encamp
from daemon.agent.advertise import advertised
from daemon.api.joining import JOIN_CHECK, JoinOffer
from daemon.api.operation import Operation
from daemon.cli.cluster.configure import listening
from daemon.cli.terminal.text import span
from daemon.config.settings import AgentConfig
from daemon.model.base import NS_PER_S
from daemon.model.errors import (
    Conflict,
    DeadlineExceeded,
    InvalidInput,
    NotLeader,
    PermissionDenied,
    Unavailable,
)
from daemon.model.levels import LEVEL
from daemon.model.networking.addresses import is_public, parse_ip
from daemon.model.security.armor import unarmor
from daemon.model.security.join_token import PREFIX, JoinTicket
from daemon.rpc.address import Address, parse_address
from daemon.rpc.keys import KEY_BYTES
from daemon.rpc.probe import unreachable
from daemon.rpc.sync_client import Connection
from daemon.rpc.transport.curve import Credentials, public_key
from daemon.rpc.transport.handshake import is_unconfirmed
from daemon.rpc.transport.tcp_dealer import TcpDealer

#: the largest clock skew that certificates and tokens tolerate.
SKEW_MAX_S = 60
_CONNECT_S, _CALL_S = 3.0, 15.0
#: how long calls are retried; long enough for an election.
_RETRY_S = 6.0


def read_ticket(text: str) -> JoinTicket:
    """Decode a join token. Raises: InvalidInput."""
    ticket = unarmor(PREFIX, text, JoinTicket, "join token")
    transports = {parse_address(server).transport for server in ticket.servers}
    key_lengths = {len(key) for key in ticket.server_keys}
    if transports != {"tcp"} or key_lengths != {KEY_BYTES}:
        raise InvalidInput("the join token names no server; create another with `encamp cluster token`")
    return ticket


class Joiner:
    """Calls the servers of a token with the private key `key`, by default a new one."""

    def __init__(self, ticket: JoinTicket, key: bytes = b"") -> None:
        self.ticket = ticket
        self.key = key or secrets.token_bytes(KEY_BYTES)
        self.public = public_key(self.key)
        #: the one that has responded last comes first.
        self.addresses = list(map(parse_address, ticket.servers))

    def present[A](self, operation: Operation[Any, A], **fields: Any) -> A:
        """Make a request with the token's secret."""
        return self.call(operation, key=self.public, id=self.ticket.id, secret=self.ticket.secret, **fields)

    def call[A](self, operation: Operation[Any, A], **fields: Any) -> A:
        """Try the servers in turn, and again for some seconds while one of them may recover.

        The handshake fails before anything is sent, unless the server has the key that the token names.

        Raises: the server's refusal; Unavailable.
        """
        servers = tuple(each.hex() for each in self.ticket.server_keys)
        credentials = Credentials(secret=self.key, public=self.public, servers=servers)
        reasons: dict[Address, str] = {}
        until = time.monotonic() + _RETRY_S
        may_recover = True
        while may_recover and time.monotonic() < until:
            if reasons:
                time.sleep(0.5)
            may_recover = False
            for address in self.addresses:
                try:
                    dealer = TcpDealer(address, credentials, _CONNECT_S)
                except Unavailable:
                    reasons[address] = (
                        "no connection; check that the server runs, and that no firewall closes this port"
                    )
                    continue
                except PermissionDenied as error:
                    if not is_unconfirmed(error):
                        raise
                    reasons[address] = (
                        "it belongs to another cluster, or has a new key; the token was not sent"
                    )
                    continue
                try:
                    with closing(Connection(address, dealer)) as connection:
                        response = connection.call(operation, operation.request(**fields), timeout_s=_CALL_S)
                except (Unavailable, NotLeader, DeadlineExceeded) as error:
                    reasons[address] = error.message
                    may_recover = True
                else:
                    self.addresses.remove(address)
                    self.addresses.insert(0, address)
                    return response
        lines = [f"{address.target}: {why}" for address, why in reasons.items()]
        if self.ticket.role == "node" and not any(is_public(address.host) for address in reasons):
            lines.append(
                "A machine outside the servers' network needs a token of `encamp cluster token -via`; see "
                "`encamp help clusters`."
            )
        raise Unavailable("\n".join(["no server of the token can be used:", *lines]))

    def offer(self) -> JoinOffer:
        """Ask what the cluster offers for this token. Raises: Conflict, if this machine does not fit."""
        offer = self.present(JOIN_CHECK, knows_private_ports=True)
        _refuse(join_obstacles(offer, LEVEL, encamp.__version__, time.time_ns()))
        return offer

    def servers_to_use(self, offer: JoinOffer) -> list[str]:
        """The addresses that the servers advertise, unless this machine has reached one at another."""
        advertised_addresses = sorted(member.server.rpc_address for member in offer.servers)
        if self.ticket.role == "server" or self.addresses[0] in map(parse_address, advertised_addresses):
            return advertised_addresses
        return sorted(self.ticket.servers)

    def check_ports(self, config: AgentConfig) -> None:
        """Check that this machine and the servers reach each other's ports.

        A server that others cannot reach would cost the cluster its quorum. Raises: Conflict.
        """
        own = {
            name: advertised(config, name, getattr(config.ports, name)) for name in ("rpc", "serf", "raft")
        }
        with listening(config) as udp:
            offer = self.present(
                JOIN_CHECK, knows_private_ports=True, listeners=tuple(own.values()), udp_listener=own["serf"]
            )
            readable, _, _ = select.select([udp], [], [], 1.0)
        closed = asyncio.run(unreachable([each for server in offer.servers for each in server.listeners]))
        problems = [
            f"the leader cannot connect to this machine at {at}: {why}"
            for at, why in offer.unreachable.items()
        ]
        if not readable:
            problems.append(f"no UDP datagram of the leader arrives at {own['serf']}")
        problems += [
            f"this machine cannot connect to the server at {at}: {why}" for at, why in closed.items()
        ]
        if problems:
            _refuse(
                [*problems, "open these ports between the servers, or choose another address with -advertise"]
            )


def join_obstacles(offer: JoinOffer, level: int, version: str, wall_ns: int) -> list[str]:
    """Why a machine with this feature level, version and time may not join. Pure."""
    problems = []
    servers = [each.server for each in offer.servers]
    newest = max(servers, key=lambda each: each.feature_level)
    # just after an upgrade, the servers' records can still be older than the cluster's level
    is_too_new = level > max(newest.feature_level, offer.feature_level)
    is_too_old = offer.role == "server" and level < offer.feature_level
    if is_too_new or is_too_old:
        advice = "install that version here"
        if is_too_new:
            advice += ", or upgrade the servers first"
        problems.append(f"it has version {version} of encamp, and the cluster has {newest.version}; {advice}")
    ahead_s = (wall_ns - offer.wall_ns) / NS_PER_S
    if abs(ahead_s) > SKEW_MAX_S:
        way = "ahead of" if ahead_s > 0 else "behind"
        problems.append(
            f"its clock is {span(abs(ahead_s))} {way} the leader's; correct the wrong one: `timedatectl set-ntp true`"
        )
    return problems


def address_warning(advertised_address: str, source_address: str, own_addresses: Iterable[str]) -> str:
    """What follows if the servers see a machine at another address than the one that it advertises; or "". Pure."""
    source = parse_ip(source_address)
    if source is None:
        return ""
    source = getattr(source, "ipv4_mapped", None) or source
    if source.is_loopback or source == parse_ip(advertised_address):
        return ""
    is_own = source in map(parse_ip, own_addresses)
    cause = "another of its addresses" if is_own else "so it is behind NAT"
    return (
        f"this machine advertises {advertised_address}, but its connections reach the servers from {source}, {cause}. "
        f"Its tasks run, but routes and the service mesh reach them only from machines that can connect to "
        f"{advertised_address}. If the others cannot, run `encamp cluster network enable` on a server; see "
        "`encamp help private-network`"
    )


def _refuse(reasons: Sequence[str]) -> None:
    if reasons:
        raise Conflict("\n".join(["this machine cannot join; the token was not used up:", *reasons]))
