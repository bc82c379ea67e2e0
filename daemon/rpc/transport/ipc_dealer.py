"""A blocking DEALER socket for the ipc socket of an agent, without the ZeroMQ library.

Theory: loading that library would take a fifth of the time of a short command. Without keys its protocol is small: a
greeting, a READY command, and then frames with their length in front. This socket behaves like the library's in the two
ways that callers rely on. It connects again after a loss, and keeps what it is to send until then. And a thread gives
signs of life, so that the agent keeps the connection while the caller waits for a pager or for the user.

Source: RFC 37 (ZMTP 3.1), with the NULL mechanism.
"""

import _socket  # `socket` is a thin layer over it that takes several times as long to import
import select
import threading
import time
from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import suppress

from daemon.model.errors import Unavailable
from daemon.rpc.address import Address
from daemon.rpc.frames import MESSAGE_BYTES_MAX

#: the agent closes a connection after 15 s of silence (listener.py).
KEEPALIVE_S = 5.0
RECONNECT_S = 0.1
SEND_S = 10.0

_MORE, _LONG, _COMMAND = 1, 2, 4
_MECHANISM = slice(12, 32)
_GREETING = (b"\xff" + bytes(8) + b"\x7f\x03\x01NULL").ljust(64, b"\0")


def _frame(flags: int, body: bytes) -> bytes:
    if len(body) < 256:
        return bytes((flags, len(body))) + body
    return bytes((flags | _LONG,)) + len(body).to_bytes(8) + body


_READY = _frame(_COMMAND, b"\x05READY\x0bSocket-Type\0\0\0\x06DEALER")
_PONG = _frame(_COMMAND, b"\x04PONG")


class Decoder:
    """Turns the bytes of one connection into messages. Pure."""

    def __init__(self) -> None:
        #: whether the other side has completed the handshake.
        self.is_ready = False
        self._is_greeted = False
        self._buffer = bytearray()
        self._parts: list[bytes] = []

    def feed(self, data: bytes) -> list[list[bytes]]:
        """The messages that are complete now. Raises: ConnectionError for bytes that break the protocol."""
        self._buffer += data
        if not self._is_greeted:
            if len(self._buffer) < len(_GREETING):
                return []
            if self._buffer[0] != _GREETING[0] or self._buffer[_MECHANISM] != _GREETING[_MECHANISM]:
                raise ConnectionError("the greeting is not that of ZeroMQ without keys")
            del self._buffer[: len(_GREETING)]
            self._is_greeted = True
        messages = []
        while frame := self._next_frame():
            flags, body = frame
            if flags & _COMMAND:
                self.is_ready |= body.startswith(b"\x05READY")
                continue
            self._parts.append(body)
            if not flags & _MORE:
                messages.append(self._parts)
                self._parts = []
        return messages

    def _next_frame(self) -> tuple[int, bytes] | None:
        buffer = self._buffer
        start = 9 if buffer and buffer[0] & _LONG else 2
        if len(buffer) < start:
            return None
        size = int.from_bytes(buffer[1:start])
        if size > MESSAGE_BYTES_MAX:
            raise ConnectionError(f"a frame has {size} bytes")
        if len(buffer) < start + size:
            return None
        frame = buffer[0], bytes(buffer[start : start + size])
        del buffer[: start + size]
        return frame


def readable(fds: Iterable[int], timeout_s: float | None) -> list[int]:
    """Wait until some of the file descriptors are readable or closed, and return those."""
    poller = select.poll()
    for fd in fds:
        poller.register(fd, select.POLLIN)
    return [fd for fd, _ in poller.poll(None if timeout_s is None else max(0.0, timeout_s) * 1000)]


class IpcDealer:
    """Implements `daemon.rpc.sync_client.Dealer`."""

    def __init__(self, address: Address, timeout_s: float) -> None:
        """Connect, and complete the handshake. Raises: Unavailable."""
        self._address = address
        self._socket: _socket.socket | None = None
        self._decoder = Decoder()
        self._arrived: deque[list[bytes]] = deque()
        self._unsent: deque[bytes] = deque()
        #: None until `was_closed` is first asked.
        self._was_closed: bool | None = None
        #: held by the thread that writes to the socket or closes it.
        self._lock = threading.Lock()
        self._ended = threading.Event()
        until = time.monotonic() + timeout_s
        self._connect()
        while self._is_greeting() and time.monotonic() < until:
            self.wait((), until - time.monotonic())
        if not self._decoder.is_ready:
            self._drop()
            raise Unavailable(f"nothing responds at {address}")
        threading.Thread(target=self._keep_alive, name="keepalive", daemon=True).start()

    def send(self, parts: Sequence[bytes]) -> None:
        """Send a message, or keep it for the next connection. Raises: TimeoutError."""
        self._unsent.append(b"".join(_frame(_MORE, part) for part in parts[:-1]) + _frame(0, parts[-1]))
        self._flush()

    def receive(self, timeout_s: float) -> list[bytes] | None:
        """The next message, or None on timeout."""
        until = time.monotonic() + timeout_s
        while not self._arrived:
            self.wait((), until - time.monotonic())
            if time.monotonic() >= until:
                break
        return self._arrived.popleft() if self._arrived else None

    def wait(self, fds: Sequence[int], timeout_s: float | None) -> list[int]:
        """The file descriptors that are readable. Returns early when the agent has sent something."""
        if self._arrived:
            timeout_s = 0
        if self._socket is None and self._unsent:
            self._connect()
        if self._socket is None:
            return readable(fds, RECONNECT_S if timeout_s is None else min(timeout_s, RECONNECT_S))
        ready = readable([self._socket.fileno(), *fds], timeout_s)
        self._read()
        self._flush()
        return [fd for fd in ready if fd in fds]

    def was_closed(self) -> bool:
        """Whether the agent has closed the connection since this was first asked."""
        self._read()
        self._was_closed = bool(self._was_closed)
        return self._was_closed

    def close(self) -> None:
        """Close the connection for good."""
        self._ended.set()
        self._drop()

    def _is_greeting(self) -> bool:
        return self._socket is not None and not self._decoder.is_ready

    def _connect(self) -> None:
        self._decoder = Decoder()
        self._socket = _socket.socket(_socket.AF_UNIX)
        self._socket.settimeout(SEND_S)
        try:
            self._socket.connect(self._address.target)
            self._socket.sendall(_GREETING + _READY)
        except OSError:
            self._drop()

    def _read(self) -> None:
        """Take all that has arrived."""
        while self._socket and readable([self._socket.fileno()], 0):
            try:
                data = self._socket.recv(2**18)
                self._arrived += self._decoder.feed(data)
            except OSError:
                data = b""
            if not data:
                self._drop()

    def _flush(self) -> None:
        while self._unsent and self._socket and self._decoder.is_ready:
            message = self._unsent.popleft()
            try:
                with self._lock:
                    self._socket.sendall(message)
            except ConnectionError:
                # the agent did not get the whole message; its last messages may still be in the socket
                self._unsent.appendleft(message)
                self._read()
                self._drop()
            except BaseException:
                # after a timeout or Ctrl-C, nothing can follow the part that was sent
                self._drop()
                raise

    def _drop(self) -> None:
        with self._lock:
            if self._socket is not None:
                self._socket.close()
            self._socket = None
        if self._was_closed is not None:
            self._was_closed = True

    def _keep_alive(self) -> None:
        while not self._ended.wait(KEEPALIVE_S):
            with self._lock, suppress(OSError):
                if self._socket and self._decoder.is_ready:
                    self._socket.sendall(_PONG)
