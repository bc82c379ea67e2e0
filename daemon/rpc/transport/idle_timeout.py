"""Finds TCP connections that have received nothing for too long, by asking the kernel.

Theory: ZeroMQ's heartbeat counts whole frames. So a large frame on a slow line looks like silence, and ZeroMQ would
close a busy connection. And for each answered ping it searches the timers of all connections, which with thousands of
them takes more time than everything else. The kernel counts every segment. The pings themselves are still ZeroMQ's: a
client sends one every 2 s, a server every 10 s.
"""

from __future__ import annotations

import asyncio
import os
import socket
import struct
from collections.abc import Callable

#: after this long a silence, a connection is given up: sooner than the 10 s after which servers give up a silent node.
SILENT_S = 6.0
#: the same for callers that may only answer the server's pings, such as commands.
IDLE_S = 20.0
#: how often a server looks for connections that are due for a check.
_TICK_S = 0.5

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

    def seconds(self) -> float:
        """Seconds since the last data came. 0 when there is no connection any more; ZeroMQ reports that case."""
        return _seconds(self._connection.fileno())

    def close(self) -> None:
        """Close the duplicate. Idempotent."""
        self._connection.close()


class IdleTimeouts:
    """Watches connections of one listener, by ZeroMQ's file descriptors. Each is checked when its silence may have
    become too long."""

    def __init__(self, on_silent: Callable[[int], None]) -> None:
        """`on_silent`: called with a file descriptor, which is no longer watched then."""
        self._on_silent = on_silent
        #: file descriptor -> when to check it, and the silence that it is allowed.
        self._due: dict[int, tuple[float, float]] = {}
        self._next: asyncio.TimerHandle | None = None

    def watch(self, fd: int, *, is_node: bool) -> None:
        """Begin to watch a connection."""
        limit_s = SILENT_S if is_node else IDLE_S
        self._due[fd] = asyncio.get_running_loop().time() + limit_s, limit_s
        self._plan()

    def forget(self, fd: int) -> None:
        """Stop watching it."""
        self._due.pop(fd, None)

    def _plan(self) -> None:
        if self._next is None and self._due:
            self._next = asyncio.get_running_loop().call_later(_TICK_S, self._look)

    def _look(self) -> None:
        self._next = None
        now = asyncio.get_running_loop().time()
        for fd, limit_s in [(fd, limit_s) for fd, (due, limit_s) in self._due.items() if due <= now]:
            seconds = _seconds(fd)
            if seconds < limit_s:
                self._due[fd] = now + limit_s - seconds, limit_s
            else:
                del self._due[fd]
                self._on_silent(fd)
        self._plan()

    def close(self) -> None:
        """Stop watching all of them. Idempotent."""
        self._due.clear()
        if self._next is not None:
            self._next.cancel()
            self._next = None


def _seconds(fd: int) -> float:
    """It only reads, so it does no harm if ZeroMQ has closed the descriptor and its number is used again."""
    try:
        connection = socket.SocketType(socket.AF_INET, socket.SOCK_STREAM, 0, fd)
        try:
            info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _LAST_DATA + 4)
        finally:
            connection.detach()
    except OSError:
        return 0.0
    if len(info) < _LAST_DATA + 4:
        return 0.0
    return float(struct.unpack_from("=I", info, _LAST_DATA)[0]) / 1000
