"""Finds TCP connections that have received nothing for too long, by asking the kernel.

Theory: ZeroMQ's heartbeat counts whole frames. So a large frame on a slow line looks like an idle connection, and
ZeroMQ would close a busy connection. And for each answered ping it searches the timers of all connections, which with
thousands of them takes more time than everything else. The kernel counts every segment. The pings themselves are still
ZeroMQ's: a client sends one every 2 s, a server every 10 s.
"""

import asyncio
import os
import socket
import struct
from collections.abc import Callable

from daemon.rpc.transport.disconnect import tcp_info

#: the idle timeout between a node and a server: shorter than the 10 s after which a node counts as down.
NODE_IDLE_S = 6.0
#: the idle timeout for callers that may only answer the server's pings, such as commands.
IDLE_S = 20.0
#: interval of a server's polls for connections that are due for a check.
_POLL_S = 0.5

#: offset of tcpi_last_data_recv, in ms, in the kernel's struct tcp_info.
_LAST_DATA = 52


class IdleTimeout:
    """One connection. It holds a duplicate of ZeroMQ's file descriptor, which keeps the connection open: `close` both
    together."""

    def __init__(self, fd: int) -> None:
        """Raises: OSError when the connection is gone already."""
        own = os.dup(fd)
        try:
            self._connection = socket.socket(fileno=own)
        except OSError:
            os.close(own)
            raise

    def idle_s(self) -> float:
        """Seconds since the last data came. 0 when there is no connection any more; ZeroMQ reports that case."""
        return _idle_s(self._connection.fileno())

    def close(self) -> None:
        """Close the duplicate. Idempotent."""
        self._connection.close()


class IdleTimeouts:
    """Watches the connections of one listener, by ZeroMQ's file descriptors. Each is checked when it may have timed
    out."""

    def __init__(self, on_idle: Callable[[int], None]) -> None:
        """`on_idle`: called with a file descriptor, which is no longer watched then."""
        self._on_idle = on_idle
        #: file descriptor -> when to check it, and its idle timeout.
        self._due: dict[int, tuple[float, float]] = {}
        self._next: asyncio.TimerHandle | None = None

    def watch(self, fd: int, *, is_node: bool) -> None:
        """Begin to watch a connection."""
        limit_s = NODE_IDLE_S if is_node else IDLE_S
        self._due[fd] = asyncio.get_running_loop().time() + limit_s, limit_s
        self._schedule()

    def forget(self, fd: int) -> None:
        """Stop watching it."""
        self._due.pop(fd, None)

    def _schedule(self) -> None:
        if self._next is None and self._due:
            self._next = asyncio.get_running_loop().call_later(_POLL_S, self._poll)

    def _poll(self) -> None:
        self._next = None
        now = asyncio.get_running_loop().time()
        for fd, limit_s in [(fd, limit_s) for fd, (due, limit_s) in self._due.items() if due <= now]:
            idle_s = _idle_s(fd)
            if idle_s < limit_s:
                self._due[fd] = now + limit_s - idle_s, limit_s
            else:
                del self._due[fd]
                self._on_idle(fd)
        self._schedule()

    def close(self) -> None:
        """Stop watching all of them. Idempotent."""
        self._due.clear()
        if self._next is not None:
            self._next.cancel()
            self._next = None


def _idle_s(fd: int) -> float:
    """Seconds since the last data; 0 when the connection is gone."""
    info = tcp_info(fd, _LAST_DATA + 4)
    if len(info) < _LAST_DATA + 4:
        return 0.0
    return float(struct.unpack_from("=I", info, _LAST_DATA)[0]) / 1000
