"""The calling side for the command line: blocking, without asyncio, quick to import.

Theory: `Connection.open` makes sure that an agent answers. After that, `call` and `stream` work with plain deadlines.
"""

import os
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol
from weakref import WeakValueDictionary

from daemon.api import operation
from daemon.api.base import Write
from daemon.api.operation import Operation
from daemon.model.base import decode, encode
from daemon.model.errors import DeadlineExceeded, EncampError, PermissionDenied, Unavailable
from daemon.rpc.address import Address, candidates, default_socket, forbidden_socket
from daemon.rpc.frames import (
    STREAM_CREDIT,
    Header,
    Kind,
    check_size,
    decode_failure,
    encode_header,
    frames_of,
)
from daemon.rpc.write_ids import WriteIds
lazy from daemon.rpc.local_agents import live_sockets, others
lazy from daemon.rpc.transport.curve import operator_credentials
lazy from daemon.rpc.transport.ipc_dealer import IpcDealer
lazy from daemon.rpc.transport.tcp_dealer import TcpDealer

#: a stream is dead when nothing has come on it for this long, not even a ping.
IDLE_TIMEOUT_S = 20.0
_UNIT_FILE = "/etc/systemd/system/encamp.service"


class Response:
    """That to one call, as soon as it has arrived."""

    def __init__(self, timeout_s: float) -> None:
        self.timeout_s = timeout_s
        self.outcome: bytes | EncampError | None = None

    def take(self, kind: int, body: bytes) -> None:
        if kind == Kind.ANSWER:
            self.outcome = body
        elif kind == Kind.FAILURE:
            self.outcome = decode_failure(body)


class Calls(ABC):
    """The calls and streams on a connection to one agent. Only one thread may use it at a time."""

    def __init__(self, address: Address) -> None:
        self.address = address
        #: addresses of the user's other agents on this machine; empty when the user named the agent to ask.
        self.others: tuple[str, ...] = ()
        self._next_id = 0
        self._write_ids = WriteIds(os.urandom(8).hex())
        #: frames that came with others in one message and are not handled yet.
        self._arrived: deque[tuple[Header, bytes]] = deque()
        self._streams: dict[int, Stream] = {}
        #: those for which somebody may still wait.
        self._responses: WeakValueDictionary[int, Response] = WeakValueDictionary()

    def call[Q, A](self, method: Operation[Q, A], request: Q, *, timeout_s: float = 10.0) -> A:
        """Call a unary method.

        Raises: what the agent raised; DeadlineExceeded.
        """
        return self.begin(method, request, timeout_s=timeout_s)()

    def begin[Q, A](self, method: Operation[Q, A], request: Q, *, timeout_s: float = 10.0) -> Callable[[], A]:
        """Send the request now. The function waits for the response, and raises like `call`."""
        if method.kind is operation.Kind.WRITE and isinstance(request, Write):
            request = self._write_ids.sign(request)
        call_id = self._request(method.name, encode(request), timeout_s)
        response = self._responses[call_id] = Response(timeout_s)
        return lambda: self._await(method, response)

    def _await[A](self, method: Operation[Any, A], response: Response) -> A:
        # from now on, because the responses before it may have filled a slow line
        until = time.monotonic() + response.timeout_s + 0.5
        while response.outcome is None:
            frame = self._receive(until - time.monotonic())
            if frame is None:
                raise DeadlineExceeded(
                    f"no response to {method.name} from {self.address} within {response.timeout_s:g} s"
                )
            self._deliver(*frame)
        if isinstance(response.outcome, EncampError):
            raise response.outcome
        return decode(response.outcome, method.response)

    def stream[Q](self, method: Operation[Q, Any], request: Q) -> Stream:
        """Open a stream. Use it as a context manager."""
        call_id = self._request(method.name, encode(request), 0)
        stream = self._streams[call_id] = Stream(self, call_id, method.name)
        return stream

    def _request(self, method: str, body: bytes, timeout_s: float) -> int:
        check_size(method, body)
        self._next_id += 1
        self._send(Header(Kind.REQUEST, True, self._next_id, method, int(timeout_s * 1000)), body)
        return self._next_id

    def _dispatch(self, timeout_s: float) -> bool:
        """Give one frame to its stream. False on timeout."""
        frame = self._receive(timeout_s)
        if frame is None:
            return False
        self._deliver(*frame)
        return True

    def _deliver(self, header: Header, body: bytes) -> None:
        if header.from_initiator:
            return
        if (stream := self._streams.get(header.call_id)) is not None:
            stream._on_frame(header, body)
        elif (response := self._responses.get(header.call_id)) is not None:
            response.take(header.kind, body)

    @abstractmethod
    def _send(self, header: Header, body: bytes = b"") -> None:
        """Send a frame."""

    @abstractmethod
    def _receive(self, timeout_s: float) -> tuple[Header, bytes] | None:
        """The next frame, or None on timeout."""

    @abstractmethod
    def _wait(self, fds: Sequence[int], timeout_s: float | None) -> list[int]:
        """The file descriptors that are readable. Returns early when the agent has sent something."""


class Dealer(Protocol):
    """A connected DEALER socket of ZeroMQ. It connects again after a loss."""

    def send(self, parts: Sequence[bytes]) -> None:
        """Send a message, or keep it for the next connection. Raises: TimeoutError."""

    def receive(self, timeout_s: float) -> list[bytes] | None:
        """The next message, or None on timeout."""

    def wait(self, fds: Sequence[int], timeout_s: float | None) -> list[int]:
        """As `Calls._wait`."""

    def was_closed(self) -> bool:
        """Whether the agent has closed the connection since this was first asked."""

    def close(self) -> None:
        """Close the connection."""


def _dealer(target: Address, key_file: str, timeout_s: float) -> Dealer:
    """Imports only what this address needs. Raises: Unavailable, PermissionDenied, InvalidInput."""
    if target.transport == "ipc":
        return IpcDealer(target, timeout_s)
    credentials = None
    if key_file:
        credentials = operator_credentials(key_file)
    if credentials is None:
        target.need_keys()
    return TcpDealer(target, credentials, timeout_s)


class Connection(Calls):
    """A connection over ZeroMQ."""

    def __init__(self, address: Address, socket: Dealer) -> None:
        super().__init__(address)
        self._socket = socket

    @classmethod
    def open(
        cls,
        address: str | None = None,
        *,
        timeout_s: float = 5.0,
        key_file: str = "",
        environment: Mapping[str, str] | None = None,
    ) -> Connection:
        """Connect to the agent at `address`, or to the one found by ENCAMP_ADDR, the ipc sockets, loopback TCP.

        `key_file` (or ENCAMP_KEY_FILE): an operator's key file, needed for every address beyond this machine.
        Raises: Unavailable naming the addresses tried and what to do; PermissionDenied when an agent answers but the
        keys do not fit; InvalidInput for a key file that cannot be used.
        """
        environment = os.environ if environment is None else environment
        targets = list(candidates(address, environment))
        key_file = key_file or environment.get("ENCAMP_KEY_FILE", "")
        refused: EncampError | None = None
        for target in targets:
            try:
                connection = cls(target, _dealer(target, key_file, timeout_s))
            except PermissionDenied as error:
                refused = error
            except Unavailable:
                continue
            else:
                if target.transport == "ipc" and not (address or environment.get("ENCAMP_ADDR")):
                    connection.others = others(target.target)
                return connection
        forbidden = forbidden_socket(address, environment)
        is_named = bool(address or environment.get("ENCAMP_ADDR"))
        has_service = not is_named and os.path.exists(_UNIT_FILE)
        # without a key, a server's port refuses everybody, and it may be Nomad's; the socket is the way in
        if refused is not None and (key_file or not (forbidden or has_service)):
            raise refused
        own_agents = [] if is_named else live_sockets(default_socket(environment))
        if forbidden and not own_agents:
            kind = Unavailable if refused is None else PermissionDenied
            raise kind(
                f"you may not open the agent's socket {forbidden}: use sudo. To work without it, import the "
                "invitation that `sudo encamp cluster invite NAME` prints on a server"
            )
        tried = " or ".join(str(target) for target in targets)
        if is_named:
            raise Unavailable(
                f"no agent responds at {tried}: check that it runs and can be reached, or name another server "
                "with -address or ENCAMP_ADDR"
            )
        if own_agents:
            found = " or ".join(f"`-address ipc://{path}`" for path in own_agents)
            raise Unavailable(
                f"no agent responds at {tried}, but you have other agents running on this machine: use {found}"
            )
        if has_service:
            raise Unavailable(
                f"no agent responds at {tried}, although this machine has the service: `journalctl -u encamp -n 20` "
                "shows why, and `systemctl start encamp` starts it"
            )
        raise Unavailable(
            f"no agent responds at {tried}: start one with `encamp agent -dev`, name its address with "
            "-address or ENCAMP_ADDR, or import a cluster's invitation with `encamp context import`"
        )

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def close(self) -> None:
        self._socket.close()

    def was_closed(self) -> bool:
        """Whether the agent has closed the connection since this was first asked. Streams do not report it."""
        return self._socket.was_closed()

    def _send(self, header: Header, body: bytes = b"") -> None:
        try:
            self._socket.send([encode_header(header), body])
        except TimeoutError as error:
            raise Unavailable(f"the agent at {self.address} does not read what it is sent") from error

    def _receive(self, timeout_s: float) -> tuple[Header, bytes] | None:
        if not self._arrived:
            parts = self._socket.receive(timeout_s)
            if parts is None:
                return None
            self._arrived.extend(frames_of(parts))
        return self._arrived.popleft()

    def _wait(self, fds: Sequence[int], timeout_s: float | None) -> list[int]:
        return self._socket.wait(fds, timeout_s)


class Stream:
    """A stream to the agent. `recv` returns frames, then None when the stream has ended without an error."""

    def __init__(self, connection: Calls, call_id: int, method: str) -> None:
        self._connection = connection
        self._call_id = call_id
        self._method = method
        self._incoming: deque[bytes] = deque()
        self._credit = STREAM_CREDIT
        self._consumed = 0
        self._done = False
        self._error: EncampError | None = None
        self._received_at = time.monotonic()

    def __enter__(self) -> Stream:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._connection._streams.pop(self._call_id, None)
        if not self._done:
            self._connection._send(Header(Kind.CANCEL, True, self._call_id))

    @property
    def can_send(self) -> bool:
        """Whether `send` need not wait."""
        return self._credit > 0

    def send(self, data: bytes) -> None:
        """Send one frame; waits for credit.

        Raises: the error that ended the stream.
        """
        while self._credit <= 0 and not self._done:
            self._wait(None)
        if self._done:
            raise self._error or Unavailable(f"{self._method} has ended already")
        self._credit -= 1
        self._connection._send(Header(Kind.DATA, True, self._call_id), data)

    def close_sending(self) -> None:
        """Tell the agent that nothing more will be sent."""
        if not self._done:
            self._connection._send(Header(Kind.END, True, self._call_id))

    def recv(self, timeout_s: float | None = None) -> bytes | None:
        """The next frame; None when the stream has ended without an error.

        Raises: TimeoutError when nothing came in time; the error that ended the stream.
        """
        until = None if timeout_s is None else time.monotonic() + timeout_s
        while not self._incoming and not self._done:
            if not self._wait(until):
                raise TimeoutError
        if self._incoming:
            self._consumed += 1
            if self._consumed >= STREAM_CREDIT // 2 and not self._done:
                self._connection._send(Header(Kind.CREDIT, True, self._call_id, number=self._consumed))
                self._consumed = 0
            return self._incoming.popleft()
        if self._error is not None:
            raise self._error
        return None

    def refresh(self) -> None:
        """Take in what has arrived, so that `can_send` is up to date while the caller reads no frames."""
        while self._connection._dispatch(0):
            pass

    def poll(self, fds: list[int], timeout_s: float | None = None) -> tuple[bool, list[int]]:
        """Wait until the stream has a frame, has ended or can send again, or until a file descriptor is readable."""
        until = None if timeout_s is None else time.monotonic() + timeout_s
        ready: list[int] = []
        could_send = self.can_send
        while not (self._incoming or self._done or ready or self.can_send != could_send):
            left = None if until is None else max(0.0, until - time.monotonic())
            if self._connection._arrived:
                left = 0.0
            ready = self._connection._wait(fds, left)
            self.refresh()
            if until is not None and time.monotonic() >= until:
                break
        return bool(self._incoming or self._done), ready

    def _wait(self, until: float | None) -> bool:
        """Read one frame. False when `until` has passed. A dead connection ends the stream."""
        now = time.monotonic()
        idle_left = self._received_at + IDLE_TIMEOUT_S - now
        left = idle_left if until is None else min(idle_left, until - now)
        if self._connection._dispatch(left) or self._done:
            return True
        if time.monotonic() - self._received_at >= IDLE_TIMEOUT_S:
            self._finish(Unavailable(f"the agent at {self._connection.address} has stopped responding"))
            return True
        return False

    def _on_frame(self, header: Header, body: bytes) -> None:
        self._received_at = time.monotonic()
        if header.kind == Kind.DATA:
            self._incoming.append(body)
        elif header.kind == Kind.CREDIT:
            self._credit += header.number
        elif header.kind == Kind.ANSWER:
            self._finish(None)
        elif header.kind == Kind.FAILURE:
            self._finish(decode_failure(body))

    def _finish(self, error: EncampError | None) -> None:
        self._done = True
        self._error = error
