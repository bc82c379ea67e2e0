"""The listening side: a ROUTER socket for each address, one Peer for each connection.

Theory: an ipc socket has mode 0600, in a directory that belongs to the same user. TCP is encrypted, and every peer must
prove a key. Only TCP on loopback may go without keys, for -dev.
"""

import asyncio
import itertools
import logging
import os
import stat
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

import zmq

from daemon.aio.scope import Scope
from daemon.api.access import Caller, Principal, Role
from daemon.model.errors import EncampError, PeerFault, PermissionDenied, Unavailable
from daemon.rpc.address import Address
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.frames import MESSAGE_BYTES_MAX, PARTS_MAX, Header, Kind, encode_header, frames_of
from daemon.rpc.peer import Peer
from daemon.rpc.stream import SendFrame
from daemon.rpc.transport.accept_queue import bind_tcp, queue_length
from daemon.rpc.transport.curve import Authenticator, Credentials, read_proof, receive
from daemon.rpc.transport.disconnect import address_of, disconnect
from daemon.rpc.transport.endpoint import endpoint
from daemon.rpc.transport.idle_timeout import IdleTimeouts
from daemon.rpc.transport.preauth_limit import HANDSHAKE_S, PreauthLimit
from daemon.rpc.transport.pump import Pump, read_parts

#: two threads that change it at once would restore each other's value, and leave it changed.
_UMASK = threading.Lock()

log = logging.getLogger("encamp.rpc")

#: seconds between the end of a connection and the ping that checks whether the peer is gone.
PING_DELAY_S = 0.05
#: the most bytes in one message from a peer whose key is unknown. Enrolling a key takes less than a kilobyte.
UNENROLLED_BYTES_MAX = 16 * 1024
#: maps a public key to its principal; None: the key may not even connect.
Identify = Callable[[str], Principal | None]


@dataclass(slots=True, eq=False)
class _Connection:
    """A peer, and what we know about its connection."""

    identity: bytes
    line: bytes
    fd: int
    caller: Caller
    peer: Peer
    send: SendFrame

    def ping(self) -> None:
        """Send a ping, to find out whether the peer can still be reached."""
        self.send(Header(Kind.PING, False, 0), b"")


class Listener:
    """Serves a Dispatcher on one address. `peer(number)` returns the Peer for calls back to a caller.

    With `credentials`, TCP is encrypted and `identify` maps a key to its principal. Without them, only callers on this
    machine are served, and they have `role`.
    """

    def __init__(
        self,
        dispatcher: Dispatcher,
        *,
        credentials: Credentials | None = None,
        identify: Identify | None = None,
        role: Role = Role.LOCAL,
    ) -> None:
        self._role = role
        #: the address of callers that need no key: they are on this machine.
        self._local = os.uname().nodename
        self._dispatcher = dispatcher
        self._credentials = credentials
        self._identify = identify or self._servers_only
        self._context = zmq.Context(io_threads=1)
        self._socket: zmq.Socket[bytes] | None = None
        self._listening_fd: int | None = None
        self._pump: Pump | None = None
        self._authenticator: Authenticator | None = None
        self._connections: dict[bytes, _Connection] = {}
        self._by_number: dict[int, _Connection] = {}
        self._by_fd: dict[int, _Connection] = {}
        self._by_key: dict[str, dict[int, _Connection]] = {}
        self._preauth_limit: PreauthLimit | None = None
        #: finds peers that have lost their power or their line: such a connection does not end by itself.
        self._idle_timeouts: IdleTimeouts | None = None
        #: called with the caller of each connection that has ended; not for those that `close` ends.
        self.on_gone: Callable[[Caller], None] = lambda caller: None
        #: routing id -> the message that is sent to it at the end of this iteration of the loop.
        self._outgoing: dict[bytes, list[bytes]] = {}
        self._numbers = itertools.count(1)
        self._closing = Scope("rpc listener")
        self.transport = ""
        self._path: Path | None = None
        self.address = ""

    def _servers_only(self, key: str) -> Principal | None:
        known = self._credentials is not None and key in self._credentials.servers
        return Principal(Role.SERVER) if known else None

    async def start(self, address: Address) -> str:
        """Bind and serve. Returns the address bound (with the real port when port 0 was requested).

        Raises: Unavailable when the address is in use, naming it and the setting to change; InvalidInput when the
        address needs keys and there are none.
        """
        self.transport = address.transport
        guarded = self._credentials is not None and address.transport == "tcp"
        if not guarded:
            address.need_keys()
        socket = self._context.socket(zmq.ROUTER)
        _set_options(socket, guarded=guarded)
        if guarded and self._credentials is not None:
            self._authenticator = Authenticator(
                self._context, self._credentials, lambda key: self._identify(key) is not None
            )
            self._authenticator.guard(socket)
        try:
            self._bind(socket, address)
        except zmq.ZMQError as error:
            socket.close(0)
            key = "ports.rpc" if address.transport == "tcp" else "data_dir"
            raise Unavailable(
                f"cannot listen on {address}: {os.strerror(error.errno or 0)}; another agent (or Nomad, whose "
                f"RPC port is 4647 too) may use it: stop that one or set {key} in the agent's configuration"
            ) from error
        self._socket = socket
        self.address = str(socket.get_string(zmq.LAST_ENDPOINT)).rstrip("\0")

        def read(flags: int) -> list[bytes]:
            return receive(socket, flags) if guarded else [b"", *read_parts(socket, flags)]

        self._pump = Pump(socket, self._on_message, on_unreachable=self._on_unreachable, receive=read)
        if address.transport == "tcp":
            self._preauth_limit = PreauthLimit(socket, self.address, self._on_disconnect, guarded=guarded)
            self._idle_timeouts = IdleTimeouts(self._on_idle)
        return self.address

    def _bind(self, socket: zmq.Socket[bytes], address: Address) -> None:
        if address.transport != "ipc":
            self._listening_fd = bind_tcp(socket, endpoint(socket, address))
            return
        path = Path(address.target)
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        if path.exists() and stat.S_ISSOCK(path.stat().st_mode):
            path.unlink()
        with _UMASK:
            before = os.umask(0o177)
            try:
                socket.bind(str(address))
            finally:
                os.umask(before)
        self._path = path

    def waiting_connections(self) -> int:
        """How many TCP connections this listener has yet to accept."""
        return 0 if self._listening_fd is None else queue_length(self._listening_fd)

    def peer(self, number: int) -> Peer | None:
        """The connection with this number (`Caller.peer`), as long as it exists."""
        connection = self._by_number.get(number)
        return connection.peer if connection is not None else None

    def review(self, keys: Iterable[str] | None = None) -> None:
        """Identify these keys again (None: all keys). A connection whose key is no longer accepted is closed at
        once."""
        for key in list(self._by_key) if keys is None else keys:
            principal = self._identify(key)
            for connection in list(self._by_key.get(key, {}).values()):
                caller = connection.caller
                if principal is None:
                    self._drop(
                        connection.identity, PermissionDenied("the key of this connection was revoked")
                    )
                elif (principal.role, principal.node_id) != (caller.role, caller.node_id):
                    connection.caller = self._caller(caller.peer, key, principal, caller.address)
                    connection.peer.identify(connection.caller)
                    self._watch(connection)

    def _on_message(self, parts: list[bytes]) -> None:
        line, identity, *rest = parts
        try:
            frames = list(frames_of(rest))
        except PeerFault as fault:
            log.warning("dropped a message: %s", fault)
            return
        connection = self._connections.get(identity)
        if connection is not None and connection.line != line:
            # a peer may choose its routing id; this check prevents that it takes over the connection of another peer
            self._drop(identity, Unavailable("the peer has gone away"), cut=False)
            connection = None
        if connection is None:
            connection = self._admit(identity, line)
            if connection is None:
                return
        if connection.caller.role is Role.STRANGER and sum(map(len, rest)) > UNENROLLED_BYTES_MAX:
            self._drop(
                identity, PermissionDenied("unknown key: the peer sent too much data before it enrolled")
            )
            return
        for header, body in frames:
            connection.peer.handle(header, body)

    def _admit(self, identity: bytes, line: bytes) -> _Connection | None:
        number = next(self._numbers)
        caller, fd = Caller(self._role, address=self._local, peer=number, transport=self.transport), -1
        if line:
            proof = read_proof(line)
            principal = self._identify(proof.key)
            if principal is None:
                disconnect(proof.fd, self.address)
                return None
            caller, fd = (
                self._caller(number, proof.key, principal, address_of(proof.fd, self.address)),
                proof.fd,
            )

        def send_frame(header: Header, body: bytes) -> None:
            self._send(identity, encode_header(header), body)

        peer = Peer(
            f"{self.transport} peer {number}",
            send_frame,
            self._dispatcher,
            caller,
            on_fault=lambda fault: self._drop(identity, fault),
        )
        connection = _Connection(identity, line, fd, caller, peer, send_frame)
        self._connections[identity] = self._by_number[number] = connection
        if fd >= 0:
            self._by_fd[fd] = connection
            self._watch(connection)
            self._by_key.setdefault(caller.key, {})[number] = connection
        return connection

    def _watch(self, connection: _Connection) -> None:
        if self._idle_timeouts is not None:
            self._idle_timeouts.watch(connection.fd, is_node=connection.caller.role is Role.NODE)

    def _send(self, identity: bytes, head: bytes, body: bytes) -> None:
        """Queue a frame. All frames for one peer in one iteration of the loop leave in one message."""
        waiting = self._outgoing.get(identity)
        if waiting is None:
            if not self._outgoing:
                asyncio.get_running_loop().call_soon(self._flush)
            self._outgoing[identity] = [identity, head, body]
        else:
            waiting += (head, body)
            if len(waiting) > PARTS_MAX:
                self._flush()

    def _flush(self) -> None:
        outgoing, self._outgoing = self._outgoing, {}
        for identity, parts in outgoing.items():
            if self._pump is not None and not self._pump.send(parts):
                self._drop(identity, Unavailable("the peer does not read what it is sent"))

    def _caller(self, number: int, key: str, principal: Principal, address: str) -> Caller:
        return Caller(
            peer=number,
            transport=self.transport,
            role=principal.role,
            key=key,
            node_id=principal.node_id,
            address=address,
        )

    def _on_disconnect(self, fd: int) -> None:
        """A TCP connection has ended. Ping its peer soon, before another connection can take its routing id."""
        connection = self._by_fd.get(fd)
        if connection is not None:
            # ZeroMQ reports the end a moment before it forgets the routing id
            asyncio.get_running_loop().call_later(PING_DELAY_S, connection.ping)

    def _on_idle(self, fd: int) -> None:
        connection = self._by_fd.get(fd)
        if connection is not None:
            self._drop(connection.identity, Unavailable("the peer was silent for too long"))

    def _on_unreachable(self, identity: bytes) -> None:
        self._drop(identity, Unavailable("the peer has gone away"), cut=False)

    def _drop(self, identity: bytes, error: EncampError, *, cut: bool = True) -> None:
        connection = self._connections.pop(identity, None)
        if connection is None:
            return
        self._by_number.pop(connection.caller.peer, None)
        if self._by_fd.get(connection.fd) is connection:
            del self._by_fd[connection.fd]
            if self._idle_timeouts is not None:
                self._idle_timeouts.forget(connection.fd)
        same = self._by_key.get(connection.caller.key, {})
        if same.pop(connection.caller.peer, None) is not None and not same:
            del self._by_key[connection.caller.key]
        if cut:
            self._flush()
        connection.peer.lost(error)
        self.on_gone(connection.caller)
        if cut and connection.fd >= 0:
            disconnect(connection.fd, self.address)
        self._closing.spawn(connection.peer.close(), "close peer")

    async def close(self) -> None:
        """End all calls, close the socket, and remove the ipc socket file. Idempotent."""
        self.on_gone = lambda caller: None
        self._listening_fd = None
        self._flush()
        for part in (self._pump, self._preauth_limit, self._idle_timeouts):
            if part is not None:
                # this comes first: a peer that keeps sending would count as a new connection
                part.close()
        for identity in list(self._connections):
            self._drop(identity, Unavailable("the agent is shutting down", retry_after_s=1), cut=False)
        await self._closing.drain()
        await self._closing.close()
        if self._socket is not None:
            self._socket.close(200)
            self._socket = None
        if self._authenticator is not None:
            self._authenticator.close()
        self._context.term()
        if self._path is not None:
            self._path.unlink(missing_ok=True)


def _set_options(socket: zmq.Socket[bytes], *, guarded: bool) -> None:
    socket.setsockopt(zmq.LINGER, 200)
    socket.setsockopt(zmq.ROUTER_MANDATORY, 1)
    socket.setsockopt(zmq.MAXMSGSIZE, MESSAGE_BYTES_MAX)
    socket.setsockopt(zmq.BACKLOG, 4096)
    socket.setsockopt(zmq.RCVHWM, 10_000)
    socket.setsockopt(zmq.SNDHWM, 10_000)
    socket.setsockopt(zmq.HEARTBEAT_IVL, 10_000)
    # where thousands connect, we measure the idle time ourselves (transport/idle_timeout.py)
    socket.setsockopt(zmq.HEARTBEAT_TIMEOUT, 0 if guarded else 15_000)
    # the same for the time of a handshake (transport/preauth_limit.py)
    socket.setsockopt(zmq.HANDSHAKE_IVL, 0 if guarded else round(HANDSHAKE_S * 1000))
