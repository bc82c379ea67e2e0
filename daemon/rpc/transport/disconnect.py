"""Inspects or closes a single connection of a listening ZeroMQ socket. ZeroMQ has no call for this.

Theory: the file descriptor belongs to ZeroMQ, which may have closed it, and the kernel may have reused its number. So
we work on a duplicate, which cannot change, unless no file descriptor is free for one. We touch it only if it is a
connection to our own listener. In the worst case another peer of that listener is cut off and connects again.
"""

import errno
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress


@contextmanager
def connection_of(fd: int, endpoint: str) -> Iterator[socket.socket | None]:
    """The connection behind a file descriptor, None when it is gone. `endpoint`: the listener's `tcp://host:port`."""
    port = endpoint.rpartition(":")[2]
    try:
        own = os.dup(fd)
    except OSError as error:
        if error.errno != errno.EMFILE:
            yield None
            return
        own = fd
    try:
        connection = socket.socket(fileno=own)
    except OSError:
        if own != fd:
            os.close(own)
        yield None
        return
    try:
        yield connection if _local_port(connection) == port else None
    finally:
        if own == fd:
            connection.detach()
        connection.close()


def _local_port(connection: socket.socket) -> str:
    if connection.family not in (socket.AF_INET, socket.AF_INET6):
        return ""
    try:
        return str(connection.getsockname()[1])
    except OSError:
        return ""


def address_of(fd: int, endpoint: str) -> str:
    """The IP address at the other end of a connection; "" when it is gone."""
    with connection_of(fd, endpoint) as connection, suppress(OSError):
        return str(connection.getpeername()[0]) if connection is not None else ""
    return ""


def tcp_info(fd: int, size: int) -> bytes:
    """The first bytes of the kernel's `struct tcp_info`; none when the connection is gone.

    It only reads, so it needs no duplicate: it is harmless if the descriptor was closed and its number reused.
    """
    try:
        connection = socket.SocketType(socket.AF_INET, socket.SOCK_STREAM, 0, fd)
        try:
            return connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, size)
        finally:
            connection.detach()
    except OSError:
        return b""


def disconnect(fd: int, endpoint: str) -> bool:
    """Shut the connection down. False when it is gone already."""
    with connection_of(fd, endpoint) as connection:
        if connection is None:
            return False
        try:
            connection.shutdown(socket.SHUT_RDWR)
        except OSError:
            return False
    return True
