"""Opens the sockets at which the agent answers its own tasks."""

import socket
from contextlib import ExitStack

#: ip(7): the address need not exist yet, and a bridge only does while a container uses it.
_IP_FREEBIND = 15
_BACKLOG = 4096


def bound(kind: int, address: str, port: int, *, must_exist: bool = False) -> socket.socket:
    """A non-blocking IPv4 socket; one of TCP listens. Raises: OSError."""
    with ExitStack() as opened:
        made = opened.enter_context(socket.socket(type=kind))
        made.setblocking(False)
        made.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, not must_exist)
        made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)
        made.bind((address, port))
        if kind == socket.SOCK_STREAM:
            made.listen(_BACKLOG)
        opened.pop_all()
    return made
