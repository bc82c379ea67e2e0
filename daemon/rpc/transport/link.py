"""One connection to one server, from its first packet to its loss. A lost Link is not reused; Client makes a new
one."""

import asyncio
import logging
from contextlib import suppress
from typing import Any

import zmq

from daemon.api.access import Caller, Role
from daemon.model.errors import EncampError, PeerFault, Unavailable
from daemon.rpc.address import Address
from daemon.rpc.dispatch import Dispatcher
from daemon.rpc.frames import MESSAGE_BYTES_MAX, PARTS_MAX, Header, encode_header, frames_of
from daemon.rpc.peer import Peer
from daemon.rpc.transport import handshake
from daemon.rpc.transport.curve import Credentials, connect
from daemon.rpc.transport.endpoint import endpoint
from daemon.rpc.transport.idle_timeout import NODE_IDLE_S, IdleTimeout
from daemon.rpc.transport.pump import Pump

log = logging.getLogger("encamp.rpc")

#: the shortest time between two checks.
_POLL_MIN_S = 0.1
#: a machine must accept the TCP connection in this time. The kernel would ask less and less often, and so find a
#: machine that has just started only after many seconds.
_TCP_CONNECT_MS = 4_000
#: ZeroMQ must not reconnect, because its owner closes a lost link. But -1, which means "never", makes it discard what
#: has arrived, even between two parts of a message, and then abort the process (zeromq/libzmq#2163 and #2756).
_RECONNECT_MS = 86_400_000


class Link:
    """Starts connecting at once, on the running loop. `peer` may be used after `established` has returned."""

    def __init__(
        self,
        context: zmq.Context[zmq.Socket[bytes]],
        address: Address,
        dispatcher: Dispatcher,
        credentials: Credentials | None,
        attempt: int,
    ) -> None:
        self.address = address
        self._has_keys = credentials is not None
        self._is_connected = False
        self._outgoing: list[bytes] = []
        loop = asyncio.get_running_loop()
        self._up: asyncio.Future[None] = loop.create_future()
        #: done when the connection is over; the result is the reason.
        self.lost: asyncio.Future[EncampError] = loop.create_future()
        self._socket = context.socket(zmq.DEALER)
        self._socket.setsockopt(zmq.LINGER, 200)
        self._socket.setsockopt(zmq.MAXMSGSIZE, MESSAGE_BYTES_MAX)
        self._socket.setsockopt(zmq.RECONNECT_IVL, _RECONNECT_MS)
        self._socket.setsockopt(zmq.CONNECT_TIMEOUT, _TCP_CONNECT_MS)
        self._socket.setsockopt(zmq.HEARTBEAT_IVL, 2_000)
        # over TCP we measure the idle time ourselves (transport/idle_timeout.py)
        self._socket.setsockopt(zmq.HEARTBEAT_TIMEOUT, 0 if address.transport == "tcp" else 4_000)
        self._idle: IdleTimeout | None = None
        self._idle_timer: asyncio.TimerHandle | None = None
        if credentials is not None:
            connect(self._socket, credentials, attempt)
        self._monitor = self._socket.get_monitor_socket(handshake.EVENTS | zmq.EVENT_CONNECTED)
        # with keys, the other side has proved to be a server
        role = Role.SERVER if credentials is not None else Role.LOCAL
        self.peer = Peer(str(address), self._send, dispatcher, Caller(transport="tcp", role=role))
        self._pumps = [Pump(self._monitor, self._on_monitor), Pump(self._socket, self._on_message)]
        self._socket.connect(endpoint(self._socket, address))

    @staticmethod
    def context() -> zmq.Context[zmq.Socket[bytes]]:
        """The ZeroMQ context that all links of one client share. Its `term` ends it."""
        return zmq.Context(io_threads=1)

    async def established(self, timeout_s: float) -> None:
        """Wait until the connection is established, or the server has sent nothing for `timeout_s`.

        A busy server that has begun the handshake may finish it: to leave now would waste its work.

        Raises: PermissionDenied when the keys do not match; Unavailable when no server answers in time.
        """
        ends: list[asyncio.Future[Any]] = [self._up, self.lost]
        wait_s = timeout_s
        while wait_s > 0 and not any(end.done() for end in ends):
            await asyncio.wait(ends, timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)
            idle_s = self._idle.idle_s() if self._idle is not None else 0.0
            wait_s = timeout_s - idle_s if idle_s else 0.0
        if self.lost.done():
            raise self.lost.result()
        if not self._up.done():
            raise Unavailable(f"no response from {self.address} within {timeout_s:g} s", retry_after_s=1)

    def _on_monitor(self, parts: list[bytes]) -> None:
        event = handshake.read_event(parts)
        if event == zmq.EVENT_CONNECTED:
            self._watch_idle(handshake.read_value(parts))
            return
        error = handshake.failure(event, self.address, has_keys=self._has_keys)
        self._is_connected = error is None
        if error is None:
            if not self._up.done():
                self._up.set_result(None)
                self._check_idle()
        else:
            self._lose(error)

    def _lose(self, error: EncampError) -> None:
        if not self.lost.done():
            self.lost.set_result(error)
            self.peer.lost(error)

    def _watch_idle(self, fd: int) -> None:
        if self.address.transport == "tcp" and self._idle is None:
            with suppress(OSError):  # the connection is gone already, and the next event reports that
                self._idle = IdleTimeout(fd)

    def _check_idle(self) -> None:
        """Check for an idle timeout whenever one may be due, until the connection ends."""
        if self._idle is None or self.lost.done():
            return
        idle_s = self._idle.idle_s()
        if idle_s >= NODE_IDLE_S:
            self._lose(Unavailable(f"{self.address} was silent for {NODE_IDLE_S:g} s", retry_after_s=1))
            return
        wait_s = max(_POLL_MIN_S, NODE_IDLE_S - idle_s)
        self._idle_timer = asyncio.get_running_loop().call_later(wait_s, self._check_idle)

    def _send(self, header: Header, body: bytes) -> None:
        """Queue a frame. All frames of one iteration of the loop leave in one message."""
        if not self._outgoing:
            asyncio.get_running_loop().call_soon(self._flush)
        self._outgoing += (encode_header(header), body)
        if len(self._outgoing) >= PARTS_MAX:
            self._flush()

    def _flush(self) -> None:
        outgoing, self._outgoing = self._outgoing, []
        if outgoing and not self._pumps[-1].send(outgoing) and not self.lost.done():
            self.lost.set_result(
                Unavailable(f"{self.address} does not read what it is sent", retry_after_s=1)
            )

    def _on_message(self, parts: list[bytes]) -> None:
        try:
            frames = list(frames_of(parts))
        except PeerFault as fault:
            log.warning("dropped a message from %s: %s", self.address, fault)
            return
        for header, body in frames:
            self.peer.handle(header, body)

    def close(self) -> None:
        """End the connection and the calls on it. `peer.close()` then waits for their handlers. Idempotent."""
        if self._socket.closed:
            return
        self.peer.lost(Unavailable(f"the connection to {self.address} was closed", retry_after_s=1))
        self._flush()
        for pump in self._pumps:
            pump.close()
        if self._idle_timer is not None:
            self._idle_timer.cancel()
        if self._idle is not None:
            self._idle.close()
        self._socket.disable_monitor()
        self._monitor.close(0)
        self._socket.close(200 if self._is_connected else 0)
