"""ServerTransport: sends consensus messages over sockets of their own, and snapshots over RPC streams.

Theory: a heartbeat must never wait for a job list. So messages have their own port, ZeroMQ context and I/O thread
(`Wire`), while a snapshot uses an RPC stream, which has flow control.
"""

import asyncio
from collections.abc import Callable, Iterator
from typing import Protocol

from daemon.api import catalog as api
from daemon.api.cluster import RaftSnapshotRequest
from daemon.consensus.raft.members import Members
from daemon.consensus.raft.messages import AnyMessage, InstallSnapshot, encode_message
from daemon.consensus.transport import OnMessage, OnUnreachable
from daemon.model.errors import DeadlineExceeded
from daemon.model.server import ServerRecord
from daemon.server.cluster.peers import Peers

#: timeouts for sending one piece of a snapshot, and for the receiver to store all of it.
PIECE_S = 30.0
STORED_S = 600.0


class Wire(Protocol):
    """Sockets between servers (daemon/consensus/sockets.py); the simulation brings its own."""

    def listen(self, on_message: OnMessage, on_unreachable: OnUnreachable) -> None:
        """Set the callbacks."""

    def follow(self, addresses: dict[str, str]) -> None:
        """Set the addresses of the other servers: id -> `host:port`."""

    def send(self, receiver: str, message: AnyMessage) -> None:
        """Send, or drop and report."""


class ServerTransport:
    """The transport of one log."""

    def __init__(self, wire: Wire, peers: Peers, servers: Callable[[], dict[str, ServerRecord]]) -> None:
        """`servers`: all that are known now, by id. For other members, the address from which they joined is used."""
        self._wire = wire
        self._peers = peers
        self._servers = servers
        self._members = Members()
        self.listen = wire.listen
        self.send = wire.send

    def follow(self, members: Members) -> None:
        """Set the current members."""
        self._members = members
        self.refresh()

    def refresh(self) -> None:
        """Update the addresses: a server may have joined or moved."""
        addresses = {member.id: member.address for member in self._members.members}
        addresses.update((id_, server.raft_address) for id_, server in self._servers().items())
        self._wire.follow(addresses)

    async def send_snapshot(self, receiver: str, head: InstallSnapshot, pieces: Iterator[bytes]) -> None:
        """Send a snapshot; returns when the receiver has stored it. Raises: EncampError."""
        server = self._servers().get(receiver)
        connection = await self._peers.at(server.rpc_address if server is not None else "")
        request = RaftSnapshotRequest(head=encode_message(head))
        async with connection.stream(api.RAFT_SNAPSHOT, request) as stream:
            while (piece := await asyncio.to_thread(next, pieces, None)) is not None:
                await _within(PIECE_S, stream.send(piece), receiver)
            stream.end()
            await _within(STORED_S, stream.recv(), receiver)


async def _within(timeout_s: float, work: object, receiver: str) -> None:
    try:
        async with asyncio.timeout(timeout_s):
            await work  # type: ignore[misc]
    except TimeoutError:
        raise DeadlineExceeded(
            f"server {receiver} did not accept the snapshot within {timeout_s:g} s"
        ) from None
