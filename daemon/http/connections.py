"""The limits of connections: how many there may be, and how long a client may take to send or to read."""

import asyncio
import socket
from collections.abc import Iterable
from typing import Any

import h11
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol

#: connections of all clients, of one address, and of one task's socket. Further ones are refused with 429.
CONNECTIONS_MAX = 16_000
OF_ADDRESS_MAX = 12_000
OF_TASK_MAX = 256
#: a client that reads nothing of a waiting answer for one to two of these intervals loses its connection.
STALL_S = 30.0
#: a client is gone after so many retransmissions in a row, which take at least 12 s. The kernel would wait 15 minutes.
RETRANSMITS_MAX = 6
#: a client that has promised heartbeats is gone after so many intervals of VANISHED_CHECK_S without a byte.
SILENT_CHECKS_MAX = 6
VANISHED_CHECK_S = 5.0


class Limits:
    """What all connections of the process share."""

    def __init__(self, total_max: int = CONNECTIONS_MAX) -> None:
        self.total_max = total_max
        #: by address, or by the number of the task. Those of WebSockets leave only when they are found closed.
        self._open: dict[str | int, set[asyncio.Transport]] = {}
        self._unsent: dict[asyncio.Transport, int] = {}

    def admit(self, client: str | int, transport: asyncio.Transport, total: int) -> bool:
        """Count a new connection, unless there are too many."""
        mine = self._open.setdefault(client, set())
        if isinstance(client, int) and len(mine) >= OF_TASK_MAX:
            mine -= {each for each in mine if each.is_closing()}
        if total > self.total_max or len(mine) >= (
            OF_TASK_MAX if isinstance(client, int) else OF_ADDRESS_MAX
        ):
            return False
        mine.add(transport)
        return True

    def forget(self, client: str | int, transport: asyncio.Transport) -> None:
        """A connection has ended."""
        self._open.get(client, set()).discard(transport)

    def sweep(self, connections: Iterable[Any]) -> None:
        """End the connections whose clients have read nothing since the last call."""
        before = self._unsent
        transports = (each.transport for each in connections)
        self._unsent = {each: size for each in transports if (size := _unsent(each))}
        for transport, size in self._unsent.items():
            if before.get(transport) == size:
                transport.abort()
        still = (
            (client, {each for each in mine if not each.is_closing()}) for client, mine in self._open.items()
        )
        self._open = {client: mine for client, mine in still if mine}


def abort_vanished(connections: Iterable[Any]) -> None:
    """End the connections of clients that have lost their network, so that their runs and forwards end.

    Heartbeats also pass a proxy. For clients that send none, only TCP can tell; TCP_USER_TIMEOUT would also end those
    that only pause their reading, as a pager does.
    """
    for connection in list(connections):
        is_silent = isinstance(connection, WebSocketConnection) and connection.check_silence()
        if is_silent or _unanswered(connection.transport) >= RETRANSMITS_MAX:
            connection.transport.abort()


def _unanswered(transport: asyncio.Transport) -> int:
    try:
        info = transport.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 4)
    except AttributeError, OSError:
        return 0  # it is closing, or not TCP
    _state, _congestion_state, retransmits, window_probes = info
    return int(max(retransmits, window_probes))


def _unsent(transport: asyncio.Transport) -> int:
    try:
        return transport.get_write_buffer_size()
    except AttributeError:
        return 0  # TLS is being shut down, which has a deadline of its own


class Connection(H11Protocol):
    """Closes a connection on which no whole request arrives in time; uvicorn has such a limit only for silent ones."""

    #: from the start of the connection, and from each answer.
    request_s = 10.0
    _deadline: asyncio.TimerHandle | None = None

    def __init__(self, config: Any, server_state: Any, limits: Limits, task: int = 0) -> None:
        """`task`: the number of the task whose socket this is."""
        super().__init__(config, server_state, {"is_task": bool(task)})
        self._limits = limits
        self._who: str | int = task

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        """Start the first deadline, or refuse the connection."""
        super().connection_made(transport)
        self._who = self._who or (self.client[0] if self.client else "")
        if self._limits.admit(self._who, transport, len(self.connections)):
            self._expect_request()
            return
        text = b"too many connections to this agent; close some, or ask another agent"
        head = b"HTTP/1.1 429 Too Many Requests\r\nConnection: close\r\nContent-Type: text/plain\r\n"
        transport.write(head + b"Content-Length: %d\r\n\r\n%s" % (len(text), text))
        transport.close()

    def on_response_complete(self) -> None:
        """Start the deadline of the next request."""
        self._expect_request()
        super().on_response_complete()

    def handle_websocket_upgrade(self, event: h11.Request) -> None:
        """A WebSocket has no further requests, and so no deadline."""
        self._end_deadline()
        super().handle_websocket_upgrade(event)

    def connection_lost(self, exc: Exception | None) -> None:
        """End the deadline."""
        self._end_deadline()
        self._limits.forget(self._who, self.transport)
        super().connection_lost(exc)

    def _end_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()

    def _expect_request(self) -> None:
        self._end_deadline()
        self._deadline = self.loop.call_later(self.request_s, self._close_if_idle)

    def _close_if_idle(self) -> None:
        if self.cycle is None or self.cycle.response_complete:
            self.transport.close()


class WebSocketConnection(WebSocketsSansIOProtocol):
    """Notices the silence of a client, once its route has called `expect_heartbeats` in the state of the ASGI scope.

    Any byte counts, since one message may take long on a slow link. Checks are counted instead of seconds, so that a
    stall of this process is not blamed on its clients.
    """

    def __init__(self, config: Any, server_state: Any, app_state: dict[str, Any]) -> None:
        super().__init__(config, server_state, app_state | {"expect_heartbeats": self._expect_heartbeats})
        self._expects_heartbeats = False
        self._silent_checks = 0

    def _expect_heartbeats(self) -> None:
        self._expects_heartbeats = True

    def data_received(self, data: bytes) -> None:
        """End the silence."""
        self._silent_checks = 0
        super().data_received(data)

    def check_silence(self) -> bool:
        """Count one check. Returns whether the promised heartbeats have been missing for too long."""
        self._silent_checks += 1
        return self._expects_heartbeats and self._silent_checks > SILENT_CHECKS_MAX
