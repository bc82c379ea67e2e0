"""The connection of a command to an agent's HTTP port or to the Task API: frames of the RPC on a WebSocket.

Theory: a proxy hides from the agent that a client has vanished. So from the first stream that `needs_heartbeats`, a
thread sends them, also while the command is blocked in a pager or a prompt. A lock keeps that thread and the command
from using the socket at the same time, which TLS does not allow.
"""

import errno
import os
import select
import signal
import socket
import ssl
import sys
import threading
import time
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from websockets.client import ClientProtocol
from websockets.exceptions import WebSocketException
from websockets.frames import Frame, Opcode
from websockets.http11 import Response
from websockets.protocol import State
from websockets.uri import WebSocketURI

from daemon.api.operation import Operation
from daemon.model.errors import DeadlineExceeded, EncampError, InvalidInput, PermissionDenied, Unavailable
from daemon.model.networking.addresses import host_port
from daemon.rpc import sync_client
from daemon.rpc.address import SOCKET_BYTES_MAX, Address
from daemon.rpc.frames import MESSAGE_BYTES_MAX, RPC_ROUTE, Header, Kind, join_frame, split_frame
from daemon.rpc.sync_client import Calls, Stream
from daemon.rpc.transport.ipc_dealer import readable
from plugins.tls import client_context

#: time for connecting, which includes the start of the agent's HTTP process, and for sending one frame.
CONNECT_S = 20.0
#: far below the silence that daemon/http/connections.py allows.
HEARTBEAT_S = 5.0
#: as in daemon/http/__main__.py.
_REQUEST_BYTES_MAX = 8 * 2**20
_TLS_RECORD_BYTES = 16 * 1024
#: OpenSSL's codes for "not yet valid" and "expired".
_NOT_VALID_NOW = (9, 10)
_NO_ROUTE = (errno.EHOSTUNREACH, errno.ENETUNREACH)
_HEARTBEAT = Header(Kind.PING, True, 0)


class HttpConnection(Calls):
    """A call after a loss or a timeout connects again. `tls`: the values of the TLS options, by their names."""

    def __init__(self, url: str, token: str, tls: Mapping[str, str], connect_s: float = 0.0) -> None:
        """Raises: InvalidInput, Unavailable, PermissionDenied."""
        scheme, _, rest = url.partition("://")
        super().__init__(Address(scheme, rest.rstrip("/")))
        self._uri = WebSocketURI(False, "localhost", 80, RPC_ROUTE, "") if scheme == "unix" else _uri_of(url)
        if token and scheme == "http" and not Address("tcp", host_port(self._uri.host, 0)).is_private:
            raise InvalidInput(
                f"the token was not sent to {self.address}, because it would not be encrypted: use an https:// "
                "address, or leave out -token, ENCAMP_TOKEN and NOMAD_TOKEN"
            )
        if not (token.isascii() and token.isprintable()):
            raise InvalidInput(
                "the token contains invalid characters; check -token, ENCAMP_TOKEN and NOMAD_TOKEN"
            )
        self._token = token
        self._connect_s = connect_s or CONNECT_S
        self._server_name = tls.get("tls-server-name") or self._uri.host
        self._tls = tls_context(tls) if scheme == "https" else None
        self._is_lost = False
        # reentrant, because a signal handler may send
        self._lock = threading.RLock()
        #: ends the heartbeats of the present socket; None: it has none.
        self._heartbeats_end: threading.Event | None = None
        self._connect()

    def _connect(self) -> None:
        self._protocol = ClientProtocol(self._uri, max_size=MESSAGE_BYTES_MAX)
        self._parts: list[bytes] = []
        self._is_doubtful = False
        self._arrived = deque()
        request = self._protocol.connect()
        if self._token:
            request.headers["X-Nomad-Token"] = self._token
        self._protocol.send_request(request)
        try:
            self._socket: socket.socket = self._open_socket()
            try:
                answer = self._handshake()
            except BaseException:
                self._socket.close()
                raise
        except ssl.SSLCertVerificationError as error:
            advice = "name its CA with -ca-cert, or its host with -tls-server-name"
            if error.verify_code in _NOT_VALID_NOW:
                advice = "check the clocks of both machines, and `encamp cluster status` on a server"
            raise Unavailable(
                f"the certificate of {self.address} is not valid: {error.verify_message}; {advice}"
            ) from None
        except OSError as error:
            advice = "check the address, and whether the agent serves http or https"
            if (
                isinstance(error, TimeoutError | ConnectionRefusedError | socket.gaierror)
                or error.errno in _NO_ROUTE
            ):
                advice = "check the address, that the agent runs, and that no firewall closes the port"
            elif self._tls:
                advice += "; it may need a certificate from -client-cert and -client-key"
            raise Unavailable(
                f"no agent responds at {self.address}: {error.strerror or error}; {advice}", unconnected=True
            ) from None
        if self._protocol.state is not State.OPEN:
            self._socket.close()
            raise _refusal(self.address, answer)
        self._is_lost = False

    def _open_socket(self) -> socket.socket:
        if self.address.transport == "unix":
            return _open_unix(self.address.target)
        plain = socket.create_connection((self._uri.host, self._uri.port), self._connect_s)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # a server that loses power or its network closes no connection
        plain.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in (("TCP_KEEPIDLE", 3), ("TCP_KEEPINTVL", 2), ("TCP_KEEPCNT", 5)):
            if hasattr(socket, name):
                plain.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        return plain if self._tls is None else self._tls.wrap_socket(plain, server_hostname=self._server_name)

    def _handshake(self) -> Response:
        self._flush()
        self._socket.settimeout(self._connect_s)
        while data := self._socket.recv(65536):
            self._protocol.receive_data(data)
            for event in self._protocol.events_received():
                if isinstance(event, Response):
                    return event
            if self._protocol.handshake_exc is not None:
                raise ConnectionError("the response is not HTTP")
        raise ConnectionError("the connection was closed")

    def _flush(self) -> None:
        self._socket.settimeout(CONNECT_S)
        for data in self._protocol.data_to_send():
            self._socket.sendall(data)

    def _read(self) -> None:
        """Take all that has arrived; TLS may have data that `select` does not report."""
        with self._lock:
            self._socket.setblocking(False)
            try:
                while not self._is_lost:
                    try:
                        data = self._some_bytes()
                    except BlockingIOError, ssl.SSLWantReadError:
                        self._flush()
                        return
                    self._protocol.receive_data(data)
                    for event in self._protocol.events_received():
                        self._take(event)
                    self._is_lost = not data or self._protocol.state is not State.OPEN
            except OSError:
                self._is_lost = True

    def _some_bytes(self) -> bytes:
        """As `recv`. TLS returns at most 16 KiB at a time, and the protocol's parser is slow for each piece."""
        pieces = [self._socket.recv(2**18)]
        # the next call finds an end or an error again
        with suppress(OSError):
            while len(pieces[-1]) == _TLS_RECORD_BYTES and len(pieces) < 16:
                pieces.append(self._socket.recv(2**18))
        return b"".join(pieces)

    def _take(self, event: Any) -> None:
        if isinstance(event, Frame) and event.opcode in (Opcode.BINARY, Opcode.CONT):
            self._parts.append(bytes(event.data))
            if event.fin:
                self._arrived.append(split_frame(b"".join(self._parts)))
                self._parts.clear()

    def _await[A](self, method: Operation[Any, A], response: sync_client.Response) -> A:
        try:
            return super()._await(method, response)
        except DeadlineExceeded:
            # The server may have lost power, or this computer its address. With a request on its way, TCP sends no
            # keepalives, and tries for a quarter of an hour. An open stream has its own limit for silence.
            self._is_doubtful = all(stream._done for stream in self._streams.values())
            raise

    def _request(self, method: str, body: bytes, timeout_s: float) -> int:
        if len(body) > _REQUEST_BYTES_MAX - 256:
            raise InvalidInput(
                f"{method} was not sent: over HTTP, a request has at most {_REQUEST_BYTES_MAX >> 20} MiB"
            )
        if self._is_doubtful or self.was_closed():
            self._end_calls()
            self.close()
            self._connect()
        return super()._request(method, body, timeout_s)

    def _send(self, header: Header, body: bytes = b"") -> None:
        """A failure is reported by the next `_receive`."""
        try:
            if not self._is_lost:
                self._write(header, body)
        except OSError, WebSocketException:
            self._is_lost = True

    def _write(self, header: Header, body: bytes = b"") -> None:
        """Raises: OSError, WebSocketException."""
        with self._lock:
            self._protocol.send_binary(join_frame(header, body))
            self._flush()

    def stream(self, method: Operation[Any, Any], request: Any) -> Stream:
        """Open a stream. Use it as a context manager."""
        stream = super().stream(method, request)
        if method.needs_heartbeats and self._heartbeats_end is None:
            self._send(_HEARTBEAT)
            self._heartbeats_end = threading.Event()
            threading.Thread(
                target=self._send_heartbeats, args=(self._heartbeats_end,), name="heartbeats", daemon=True
            ).start()
        return stream

    def _send_heartbeats(self, end: threading.Event) -> None:
        # a signal that this thread took would not interrupt the command's wait
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        # the command finds a loss by itself, after it has read what arrived before
        with suppress(OSError, WebSocketException):
            while not end.wait(HEARTBEAT_S):
                with self._lock:
                    # the bytes in a full socket are a sign of life too, and waiting would block the command
                    if not end.is_set() and _is_writable(self._socket):
                        self._write(_HEARTBEAT)

    def _receive(self, timeout_s: float) -> tuple[Header, bytes] | None:
        until = time.monotonic() + timeout_s
        while not self._arrived:
            if self._is_lost:
                raise self._end_calls()
            if not readable([self._socket.fileno()], until - time.monotonic()):
                return None
            self._read()
        return self._arrived.popleft()

    def _wait(self, fds: Sequence[int], timeout_s: float | None) -> list[int]:
        return [fd for fd in readable([self._socket.fileno(), *fds], timeout_s) if fd in fds]

    def _dispatch(self, timeout_s: float) -> bool:
        """The streams report a loss, after the frames that they have got."""
        try:
            return super()._dispatch(timeout_s)
        except Unavailable:
            return False

    def _end_calls(self) -> Unavailable:
        error = Unavailable(f"the connection to {self.address} was lost", lost=True)
        for stream in self._streams.values():
            if not stream._done:
                stream._finish(error)
        for response in self._responses.values():
            if response.outcome is None:
                response.outcome = error
        return error

    def was_closed(self) -> bool:
        """Whether the agent has closed the connection."""
        if not self._is_lost:
            self._read()
        return self._is_lost

    def close(self) -> None:
        with self._lock:
            if self._heartbeats_end is not None:
                self._heartbeats_end.set()
                self._heartbeats_end = None
            self._is_lost = True
            self._socket.close()


def _is_writable(connection: socket.socket) -> bool:
    poller = select.poll()
    poller.register(connection, select.POLLOUT)
    return bool(poller.poll(0))


def _uri_of(url: str) -> WebSocketURI:
    """A path in the URL is the prefix under which a proxy serves the API. Raises: InvalidInput."""
    try:
        parts = urlsplit(url)
        is_secure = parts.scheme == "https"
        if parts.hostname and not (parts.username or parts.query) and url.isascii() and " " not in url:
            port = parts.port or (443 if is_secure else 80)
            return WebSocketURI(is_secure, parts.hostname, port, parts.path.rstrip("/") + RPC_ROUTE, "")
    except ValueError:
        pass
    raise InvalidInput(
        "the address is not valid: use http://HOST:PORT or https://HOST:PORT, without a user or a query"
    )


def _open_unix(path: str) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    try:
        connection.settimeout(CONNECT_S)
        if len(os.fsencode(path)) <= SOCKET_BYTES_MAX or sys.platform != "linux":
            connection.connect(path)
            return connection
        # the directory of a task is often too deep for the address of a socket
        folder = os.open(os.path.dirname(path) or ".", os.O_PATH)
        try:
            connection.connect(f"/proc/self/fd/{folder}/{os.path.basename(path)}")
        finally:
            os.close(folder)
    except OSError:
        connection.close()
        raise
    return connection


def _refusal(address: Address, answer: Response) -> EncampError:
    said = answer.headers.get_all("X-Encamp-Reason") or [bytes(answer.body or b"").decode(errors="replace")]
    why = "".join(filter(str.isprintable, said[0][:1000])).removeprefix("Status.Leader is refused: ")
    if answer.status_code in (401, 403):
        return PermissionDenied(f"{address} has refused the connection: {why}", why=why)
    return Unavailable(
        f"{address} responded with status {answer.status_code}: {why}; the address must be that of an encamp agent, "
        "or of a proxy that forwards WebSockets"
    )


def tls_context(tls: Mapping[str, str]) -> ssl.SSLContext:
    """Raises: InvalidInput, for a file that cannot be used."""
    option = "-ca-cert"
    try:
        verify = tls.get("tls-skip-verify", "").lower() not in ("1", "t", "true")
        context = client_context(verify=verify, ca_file=tls.get("ca-cert", ""))
        option = "-client-cert and -client-key"
        if tls.get("client-cert") or tls.get("client-key"):
            context.load_cert_chain(tls.get("client-cert", ""), tls.get("client-key") or None, password="")
    except OSError as error:
        raise InvalidInput(f"{option} must name files in PEM, without a password: {error.strerror}") from None
    return context
