"""Forward: local ports that lead to a group or an allocation. It prints nothing, so a command or a UI can own it.

Theory: each local connection has a thread and a session of its own, so none waits for another, and each fails over by
itself. One thread accepts connections, and one asks the servers now and then whether the forward still has a purpose.
"""

import select
import socket
import struct
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import NamedTuple

from daemon.cli.access import loopback
from daemon.cli.access.destination import Destination
from daemon.cli.access.dialer import Dialer
from daemon.cli.access.pipe import Pipe
from daemon.cli.access.port_pairs import PortPair
from daemon.cli.access.sessions import Sessions
from daemon.cli.connection.settings import Settings
from daemon.cli.terminal.console import Console
from daemon.model.errors import EncampError, NotFound, PermissionDenied
from daemon.rpc.heap import keep_buffers

#: each needs two open files over HTTPS, and macOS allows a process 256.
CONNECTIONS_MAX = 100
_CHECK_S = 5.0
_END_S = 1.0
_RESET, _GRACEFUL = struct.pack("ii", 1, 0), struct.pack("ii", 0, 0)


class ForwardedPort(NamedTuple):
    local: int
    remote: str


class Forward:
    """Call `start`, and in any case `close`. `on_problem` gets a line about one connection, from any thread."""

    def __init__(
        self,
        settings: Settings,
        console: Console,
        destination: Destination,
        *,
        task: str = "",
        on_problem: Callable[[str], None],
    ) -> None:
        self.destination = destination
        self.ports: list[ForwardedPort] = []
        #: set when it has ended: by `close`, or by itself for the reason in `failure`.
        self.ended = threading.Event()
        self.failure: EncampError | None = None
        self._on_problem = on_problem
        self._sessions = Sessions(settings, console)
        self._dialer = Dialer(self._sessions, destination, task, self.ended)
        self._listeners: dict[socket.socket, ForwardedPort] = {}
        self._connections: list[threading.Thread] = []
        self._waker, self._woken = socket.socketpair()
        self._acceptor = threading.Thread(target=self._accept_all, name="forward", daemon=True)

    def start(self, pairs: Sequence[PortPair]) -> None:
        """Listen, once the node has agreed to each remote port. Raises: EncampError."""
        for pair in pairs:
            with self._dialer.open(pair.remote, is_probe=True) as (_, accepted):
                local = accepted.fixed_port if pair.local is None else pair.local
            listeners = loopback.listen(pair._replace(local=local))
            self.ports.append(ForwardedPort(listeners[0].getsockname()[1], pair.remote))
            for listener in listeners:
                listener.setblocking(False)
                self._listeners[listener] = self.ports[-1]
        keep_buffers()
        self._acceptor.start()
        threading.Thread(target=self._check, name="forward check", daemon=True).start()

    def close(self, drain_s: float = 0.0) -> None:
        """`drain_s`: how long open connections may take to finish."""
        self._waker.close()
        if self._acceptor.is_alive():
            self._acceptor.join()
        self._close_listeners()
        self._join(drain_s)
        self.ended.set()
        self._join(_END_S)
        self._woken.close()
        self._sessions.close()

    def _join(self, timeout_s: float) -> None:
        until_s = time.monotonic() + timeout_s
        for thread in self._connections:
            thread.join(max(0.0, until_s - time.monotonic()))

    def _close_listeners(self) -> None:
        for listener in self._listeners:
            listener.close()

    def _check(self) -> None:
        while not self.ended.wait(_CHECK_S):
            try:
                with self._sessions.borrow() as session:
                    self.destination.instances(session)
            except (PermissionDenied, NotFound) as error:
                self.failure = error
                self._waker.close()
                self.ended.set()
            except EncampError:
                # the servers may return, and a connection reports it if they do not
                continue

    def _accept_all(self) -> None:
        poller = select.poll()
        for sock in (self._woken, *self._listeners):
            poller.register(sock, select.POLLIN)
        is_closing = False
        while not is_closing:
            is_closing = self._woken.fileno() in dict(poller.poll())
            for listener, port in self._listeners.items():
                self._accept_waiting(listener, port)
        self._close_listeners()

    def _accept_waiting(self, listener: socket.socket, port: ForwardedPort) -> None:
        for _ in range(CONNECTIONS_MAX):
            try:
                local, _ = listener.accept()
            except BlockingIOError, ConnectionAbortedError:
                return
            except OSError as error:
                self._on_problem(f"cannot accept a connection at port {port.local}: {error.strerror}")
                self.ended.wait(_END_S)
                return
            self._connections = [thread for thread in self._connections if thread.is_alive()]
            if len(self._connections) >= CONNECTIONS_MAX:
                self._on_problem(f"a connection to port {port.local} is refused: {CONNECTIONS_MAX} are open")
                local.close()
                continue
            thread = threading.Thread(target=self._serve, args=(local, port), daemon=True)
            thread.start()
            self._connections.append(thread)

    def _serve(self, local: socket.socket, port: ForwardedPort) -> None:
        # an OSError means that the local program has left
        with local, suppress(OSError):
            # the program must not take a broken connection, or a killed forward, for the end of the data
            local.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
            local.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            try:
                with self._dialer.open(port.remote) as (stream, _):
                    if Pipe(stream, local).run(self.ended):
                        local.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _GRACEFUL)
            except EncampError as error:
                if not (error.details.get("is_reset") or self.ended.is_set()):
                    self._on_problem(f"a connection to port {port.local} has failed: {error.message}")
