"""A blocking DEALER socket of the ZeroMQ library, for the TCP port of an agent, with keys or without."""

import time
from collections.abc import Sequence

import zmq

from daemon.model.errors import EncampError, PermissionDenied, Unavailable
from daemon.rpc.address import Address
from daemon.rpc.frames import MESSAGE_BYTES_MAX
from daemon.rpc.transport.endpoint import endpoint
from daemon.rpc.transport.handshake import EVENTS, failure, is_unconfirmed, read_event
lazy from daemon.rpc.transport.curve import Credentials, connect

#: before each round of handshakes. A server that is dying still accepts connections for a moment.
_HANDSHAKE_PAUSES_S = (0.0, 0.05, 0.25)


class TcpDealer:
    """Implements `daemon.rpc.sync_client.Dealer`."""

    def __init__(self, address: Address, credentials: Credentials | None, timeout_s: float) -> None:
        """Connect with any of the servers' keys. Raises: Unavailable, PermissionDenied."""
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context(io_threads=1)
        self._monitor: zmq.Socket[bytes] | None = None
        try:
            self._socket = self._connect(address, credentials, timeout_s)
        except BaseException:
            self._context.destroy(0)
            raise

    def _connect(
        self, address: Address, credentials: Credentials | None, timeout_s: float
    ) -> zmq.Socket[bytes]:
        for pause_s in _HANDSHAKE_PAUSES_S:
            time.sleep(pause_s)
            errors = []
            for attempt in range(len(credentials.servers) if credentials is not None else 1):
                socket = self._context.socket(zmq.DEALER)
                socket.setsockopt(zmq.LINGER, 100)
                socket.setsockopt(zmq.MAXMSGSIZE, MESSAGE_BYTES_MAX)
                socket.setsockopt(zmq.SNDTIMEO, 10_000)
                if credentials is not None:
                    connect(socket, credentials, attempt)
                error = _failure(socket, address, timeout_s, has_keys=credentials is not None)
                if error is None:
                    return socket
                socket.close(0)
                errors.append(error)
            if not any(map(is_unconfirmed, errors)):
                break
        # an explicit refusal is more informative than an interrupted handshake
        raise min(errors, key=lambda each: (not isinstance(each, PermissionDenied), is_unconfirmed(each)))

    def send(self, parts: Sequence[bytes]) -> None:
        """Send a message, or keep it for the next connection. Raises: TimeoutError."""
        try:
            self._socket.send_multipart(parts)
        except zmq.Again as error:
            raise TimeoutError from error

    def receive(self, timeout_s: float) -> list[bytes] | None:
        """The next message, or None on timeout."""
        return self._socket.recv_multipart() if self._socket.poll(max(0, int(timeout_s * 1000))) else None

    def wait(self, fds: Sequence[int], timeout_s: float | None) -> list[int]:
        """The file descriptors that are readable. Returns early when the agent has sent something."""
        poller = zmq.Poller()
        for each in (self._socket, *fds):
            poller.register(each, zmq.POLLIN)
        events = dict(poller.poll(None if timeout_s is None else int(timeout_s * 1000)))
        return [fd for fd in fds if fd in events]

    def was_closed(self) -> bool:
        """Whether the agent has closed the connection since this was first asked."""
        if self._monitor is None:
            self._monitor = self._socket.get_monitor_socket(zmq.EVENT_DISCONNECTED, "inproc://closed")
        return bool(self._monitor.poll(0))

    def close(self) -> None:
        """Close the connection. Messages that are still queued get 100 ms to leave."""
        if self._monitor is not None:
            self._socket.disable_monitor()
            self._monitor.close(0)
        self._socket.close(100)
        self._context.term()


def _failure(
    socket: zmq.Socket[bytes], address: Address, timeout_s: float, *, has_keys: bool
) -> EncampError | None:
    """Connect. Returns None once the connection is established, or the reason why it cannot be."""
    monitor = socket.get_monitor_socket(EVENTS)
    try:
        socket.connect(endpoint(socket, address))
        if not monitor.poll(int(timeout_s * 1000)):
            return Unavailable(f"no response from {address} within {timeout_s:g} s")
        return failure(read_event(monitor.recv_multipart()), address, has_keys=has_keys)
    finally:
        socket.disable_monitor()
        monitor.close(0)
