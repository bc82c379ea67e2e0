"""Guards a listening TCP socket against peers that have not proved a key, and against too many connections.

A connection is refused when it would leave us too few open files. On a guarded socket, a peer may send only a few KB
until it has proved a key, and it has only a limited time for that.

Theory: ZeroMQ has one size limit for all messages of a socket, and it also applies to the messages of a handshake. So
any peer that reaches the port could make us buffer as much as a trusted peer may send. ZeroMQ does not say which
connection has finished its handshake. But the kernel knows how many of our bytes each peer has acknowledged: an unknown
peer gets only a greeting and a WELCOME, a trusted peer gets more. A peer that sends too much before that is
disconnected. ZeroMQ could limit the time itself, but at the end of each handshake it would search the timers of all
connections. With 10,000 of them, that costs more than the handshake.

ZeroMQ aborts the process when it cannot open a file descriptor that it needs, so we keep some in reserve. The kernel
assigns the lowest free number. So a high file descriptor means that all lower ones are in use.

Source: RFC 26 (CurveZMQ), sizes of commands; tcp(7), TCP_INFO; zmq_socket_monitor(3).
"""

import asyncio
import logging
import resource
import struct
from collections.abc import Callable

import zmq

from daemon.rpc.transport.disconnect import disconnect, tcp_info
from daemon.rpc.transport.pump import Pump

log = logging.getLogger("encamp.security")

#: a whole handshake takes less than a kilobyte.
HANDSHAKE_BYTES_MAX = 8 * 1024
#: seconds in which a peer must finish its handshake.
HANDSHAKE_S = 30.0
#: open files that we keep in reserve for ourselves; a quarter of the limit when the limit is low.
_OWN_FILES_MAX = 1024
#: seconds between two checks of the connections that have not proved a key.
POLL_S = 0.1
#: a greeting (64), a WELCOME (170), and space for the ERROR that refuses the peer. A READY is longer.
_PREAUTH_SENT_BYTES = 64 + 170 + 26
#: where `struct tcp_info` has tcpi_bytes_acked and tcpi_bytes_received.
_COUNTS = struct.Struct("=120xQQ")


class PreauthLimit:
    """Watches the connections of one listening socket. Create it after `bind`; close it before the socket."""

    def __init__(
        self,
        listening: zmq.Socket[bytes],
        endpoint: str,
        on_disconnect: Callable[[int], None] = lambda fd: None,
        *,
        guarded: bool = True,
    ) -> None:
        """`endpoint`: `tcp://host:port`. `on_disconnect` is called with the file descriptor of each connection that
        ends."""
        self._guarded = guarded
        self._refused = 0
        self._listening = listening
        self._endpoint = endpoint
        self._on_disconnect = on_disconnect
        #: file descriptors of connections that have not proved a key, as far as we know -> end of their time.
        self._waiting: dict[int, float] = {}
        self._next: asyncio.TimerHandle | None = None
        self._events = listening.get_monitor_socket(zmq.EVENT_ACCEPTED | zmq.EVENT_DISCONNECTED)
        self._pump = Pump(self._events, self._on_event)

    def _on_event(self, parts: list[bytes]) -> None:
        event, fd = struct.unpack("=HI", parts[0][:6])
        if event == zmq.EVENT_ACCEPTED:
            if fd >= files_for_others():
                self._refuse(fd)
            elif self._guarded:
                self._waiting[fd] = asyncio.get_running_loop().time() + HANDSHAKE_S
                self._schedule()
        else:
            self._waiting.pop(fd, None)
            self._on_disconnect(fd)

    def _refuse(self, fd: int) -> None:
        self._refused += 1
        if self._refused & (self._refused - 1) == 0:  # log the first, the second, the fourth, ...
            log.warning(
                "refused %d connections so far: %d open files are in use; allow more (ulimit -n, LimitNOFILE)",
                self._refused,
                fd,
            )
        disconnect(fd, self._endpoint)

    def _schedule(self) -> None:
        if self._next is None and self._waiting:
            self._next = asyncio.get_running_loop().call_later(POLL_S, self._poll)

    def _poll(self) -> None:
        self._next = None
        now = asyncio.get_running_loop().time()
        for fd, until in list(self._waiting.items()):
            acknowledged, received = _counts(fd)
            if acknowledged > _PREAUTH_SENT_BYTES:
                del self._waiting[fd]
            elif received > HANDSHAKE_BYTES_MAX:
                log.warning("closed a connection that sent %d bytes without authenticating", received)
                del self._waiting[fd]
                disconnect(fd, self._endpoint)
            elif now > until and acknowledged:  # without any count, the handshake may be complete
                del self._waiting[fd]
                disconnect(fd, self._endpoint)
        self._schedule()

    def close(self) -> None:
        """Stop watching. Idempotent."""
        if self._next is not None:
            self._next.cancel()
            self._next = None
        self._waiting.clear()
        if not self._pump.closed:
            self._pump.close()
            self._listening.disable_monitor()
            self._events.close(0)


def files_for_others() -> int:
    """How many of our open files connections may use."""
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return limit - min(_OWN_FILES_MAX, limit // 4)


def _counts(fd: int) -> tuple[int, int]:
    """How many bytes the peer has acknowledged, and how many it has sent. Zeros when the connection is gone, or when
    the kernel does not tell."""
    facts = tcp_info(fd, _COUNTS.size)
    return _COUNTS.unpack(facts) if len(facts) == _COUNTS.size else (0, 0)
