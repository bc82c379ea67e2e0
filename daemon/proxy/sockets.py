"""Non-blocking sockets in the network namespace of an allocation."""

import asyncio
import os
import socket
import struct
from contextlib import suppress

_BACKLOG = 1024
_RESET, _GRACEFUL = struct.pack("ii", 1, 0), struct.pack("ii", 0, 0)
#: idle seconds before the first keepalive probe, seconds between probes, and probes until a peer counts as dead.
_KEEPALIVE = ((socket.TCP_KEEPIDLE, 60), (socket.TCP_KEEPINTVL, 10), (socket.TCP_KEEPCNT, 6))


class Namespace:
    """An open network namespace. `path` "": the one of this thread."""

    def __init__(self, path: str = "") -> None:
        """Raises: OSError."""
        self._fds = (
            [os.open(each, os.O_RDONLY) for each in (path, "/proc/thread-self/ns/net")] if path else []
        )

    def is_at(self, path: str) -> bool:
        """Whether the path still refers to this namespace; a repaired network is a new one."""
        with suppress(OSError):
            return os.path.samestat(os.fstat(self._fds[0]), os.stat(path)) if self._fds else not path
        return False

    def _socket(self, host: str) -> socket.socket:
        """A TCP socket for this address. Until `close` says otherwise, it ends with a reset: a peer must not take a
        killed proxy for the end of the data. Raises: OSError."""
        if self._fds:
            os.setns(self._fds[0], os.CLONE_NEWNET)
        try:
            sock = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
        finally:
            if self._fds:
                os.setns(self._fds[1], os.CLONE_NEWNET)
        sock.setblocking(False)
        # accepted sockets inherit all of these
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in (*_KEEPALIVE, (socket.TCP_NODELAY, 1)):
            sock.setsockopt(socket.IPPROTO_TCP, option, value)
        return sock

    def listen(self, host: str, port: int) -> socket.socket:
        """Raises: OSError."""
        sock = self._socket(host)
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.bind((host, port))
            sock.listen(_BACKLOG)
        except OSError:
            sock.close()
            raise
        return sock

    async def connect(self, host: str, port: int) -> socket.socket:
        """The caller sets the deadline. Raises: OSError."""
        sock = self._socket(host)
        try:
            await asyncio.get_running_loop().sock_connect(sock, (host, port))
        except BaseException:
            sock.close()
            raise
        return sock

    def close(self) -> None:
        """Release the namespace. Its sockets must be closed first."""
        for fd in self._fds:
            os.close(fd)


def close(sock: socket.socket) -> None:
    """Close a socket whose data is complete: the kernel still delivers what it has not sent yet."""
    with suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _GRACEFUL)
    sock.close()
