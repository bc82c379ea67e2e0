"""Sockets between servers: consensus messages over ZeroMQ, with a separate context and I/O thread.

Theory: there are two connections to each other server, one for short messages and one for appends, so that a heartbeat
never waits behind a megabyte of entries. All appends share one connection, also those without entries. Such an append
may ask whether earlier entries have arrived. If it overtook them, they would be sent again and again over a link that
is slow already. No messages are queued for a server that cannot be reached: they are dropped and reported, and the core
sends them again. The receiver reads all connections fairly. Only the first connection detects quickly that the other
side is gone, because a large entry may need a long time.
"""

import logging
import os
import time

import zmq

from daemon.consensus.raft.messages import (
    MESSAGE_BYTES_MAX,
    AnyMessage,
    Append,
    decode_message,
    encode_message,
)
from daemon.consensus.transport import OnMessage, OnUnreachable
from daemon.model.errors import PeerFault, Unavailable
from daemon.rpc.address import Address
from daemon.rpc.transport.curve import Authenticator, Credentials, connect
from daemon.rpc.transport.endpoint import endpoint
from daemon.rpc.transport.preauth_limit import PreauthLimit
from daemon.rpc.transport.pump import Pump

_log = logging.getLogger("encamp.log")

#: messages that may be on their way to one server; further ones are dropped.
QUEUED_MAX = 256
#: milliseconds after which a silent peer counts as gone, for example after a cable was pulled.
QUICK_MS = 1_500
#: the same for the connection with large messages: the largest entry takes this long at 2 Mbit/s.
SLOW_MS = 90_000
#: milliseconds after which a connection attempt, or a connection with unacknowledged data, begins anew. The kernel
#: would retry less and less often, and so notice the end of a partition up to a minute late.
_CONNECT_MS = 4_000
_UNACKNOWLEDGED_MS = 10_000
#: seconds without a connection after which the next of the servers' keys is tried, during a rotation of keys.
KEY_S = 0.5


class RaftSockets:
    """One server's sockets. `start`, then use; `close` at the end."""

    def __init__(self, credentials: Credentials | None = None) -> None:
        """`credentials`: the shared credentials of all servers in the cluster; without them, nothing is encrypted."""
        self._credentials = credentials
        self._authenticator: Authenticator | None = None
        self._preauth_limit: PreauthLimit | None = None
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context(io_threads=1)
        self._socket: zmq.Socket[bytes] | None = None
        self._pump: Pump | None = None
        self._on_message: OnMessage = lambda sender, message: None
        self._on_unreachable: OnUnreachable = lambda server_id: None
        self._addresses: dict[str, str] = {}
        #: server -> (socket for short messages, socket for appends).
        self._ways: dict[str, tuple[zmq.Socket[bytes], zmq.Socket[bytes]]] = {}
        #: server -> (number of the attempt, which selects the key; time until which that key is tried).
        self._tries: dict[str, tuple[int, float]] = {}
        #: servers to which a short message could be sent.
        self._reached: set[str] = set()
        self.address = ""

    async def start(self, address: Address) -> str:
        """Bind the socket. Returns its address, `host:port`.

        Raises: Unavailable when the address is in use.
        """
        socket = self._context.socket(zmq.ROUTER)
        _set_options(socket, SLOW_MS)
        if self._credentials is not None:
            self._authenticator = Authenticator(self._context, self._credentials)
            self._authenticator.guard(socket)
        try:
            socket.bind(endpoint(socket, address))
        except zmq.ZMQError as error:
            socket.close(0)
            raise Unavailable(
                f"cannot listen on {address}: {os.strerror(error.errno or 0)}; set ports.raft in the agent's "
                "configuration, or stop what uses it"
            ) from error
        self._socket = socket
        self._pump = Pump(socket, self._receive)
        bound = str(socket.get_string(zmq.LAST_ENDPOINT)).rstrip("\0")
        if self._credentials is not None:
            self._preauth_limit = PreauthLimit(socket, bound)
        self.address = bound.removeprefix("tcp://")
        return self.address

    def listen(self, on_message: OnMessage, on_unreachable: OnUnreachable) -> None:
        """Set the callbacks for messages and for unreachable servers."""
        self._on_message = on_message
        self._on_unreachable = on_unreachable

    def follow(self, addresses: dict[str, str]) -> None:
        """Set the addresses of the other servers: id -> `host:port`. Closes the connections to all others."""
        for server_id in list(self._ways):
            if addresses.get(server_id) != self._addresses.get(server_id):
                self._drop(server_id)
        self._addresses = dict(addresses)

    def send(self, receiver: str, message: AnyMessage) -> None:
        """Send a message, or drop it and report the server as unreachable."""
        ways = self._ways.get(receiver) or self._connect(receiver)
        if ways is None:
            self._on_unreachable(receiver)
            return
        is_append = isinstance(message, Append)
        try:
            ways[is_append].send(encode_message(message), zmq.NOBLOCK)
        except zmq.Again:
            self._on_unreachable(receiver)
            if not is_append:
                # a failed append may only mean a full queue; a failed short message means that there is no connection
                self._lose(receiver)
        else:
            if not is_append:
                self._reached.add(receiver)

    def _lose(self, server_id: str) -> None:
        """Handle an unreachable server: also close its append connection, which would detect the failure much later."""
        if server_id in self._reached:
            self._reached.discard(server_id)
            self._drop(server_id)
        else:
            self._expect_another_key(server_id)

    def _expect_another_key(self, server_id: str) -> None:
        """Try the next key: during a rotation of keys, not all servers use the same key at the same time."""
        if self._credentials is None or len(self._credentials.servers) < 2:
            return
        number, until = self._tries[server_id]
        if time.monotonic() > until:
            self._drop(server_id)
            self._tries[server_id] = (number + 1, until)

    def _connect(self, server_id: str) -> tuple[zmq.Socket[bytes], zmq.Socket[bytes]] | None:
        address = self._addresses.get(server_id)
        if not address or self._socket is None:
            return None
        number = self._tries.get(server_id, (0, 0.0))[0]
        self._tries[server_id] = (number, time.monotonic() + KEY_S)
        ways = (self._way(address, number, QUICK_MS), self._way(address, number, SLOW_MS))
        self._ways[server_id] = ways
        return ways

    def _way(self, address: str, number: int, idle_ms: int) -> zmq.Socket[bytes]:
        socket = self._context.socket(zmq.DEALER)
        _set_options(socket, idle_ms)
        if self._credentials is not None:
            connect(socket, self._credentials, number)
        # do not queue messages for a server that is not connected
        socket.setsockopt(zmq.IMMEDIATE, 1)
        socket.setsockopt(zmq.CONNECT_TIMEOUT, _CONNECT_MS)
        socket.setsockopt(zmq.TCP_MAXRT, _UNACKNOWLEDGED_MS)
        socket.connect(endpoint(socket, f"tcp://{address}"))
        return socket

    def _drop(self, server_id: str) -> None:
        for socket in self._ways.pop(server_id):
            socket.close(0)

    def _receive(self, parts: list[bytes]) -> None:
        try:
            message = decode_message(parts[-1])
        except PeerFault as fault:
            _log.warning("dropped a message: %s", fault)
            return
        self._on_message(message.sender, message)

    async def close(self) -> None:
        """Release all resources; unsent messages are lost. Idempotent."""
        if self._pump is not None:
            self._pump.close()
        for server_id in list(self._ways):
            self._drop(server_id)
        if self._preauth_limit is not None:
            self._preauth_limit.close()
        if self._socket is not None:
            self._socket.close(0)
            self._socket = None
        if self._authenticator is not None:
            self._authenticator.close()
        self._context.term()


def _set_options(socket: zmq.Socket[bytes], idle_ms: int) -> None:
    """`idle_ms`: the peer counts as gone when no complete message has arrived for this long."""
    socket.setsockopt(zmq.LINGER, 0)
    socket.setsockopt(zmq.MAXMSGSIZE, MESSAGE_BYTES_MAX)
    socket.setsockopt(zmq.SNDHWM, QUEUED_MAX)
    socket.setsockopt(zmq.RCVHWM, 4 * QUEUED_MAX)
    socket.setsockopt(zmq.RECONNECT_IVL, 100)
    socket.setsockopt(zmq.RECONNECT_IVL_MAX, 1_000)
    socket.setsockopt(zmq.HEARTBEAT_IVL, idle_ms // 3)
    socket.setsockopt(zmq.HEARTBEAT_TIMEOUT, idle_ms)
