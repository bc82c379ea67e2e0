"""Listens on this machine's loopback interface."""

import errno
import os
import socket

from daemon.cli.access.port_pairs import PortPair
from daemon.model.errors import InvalidInput

_ATTEMPTS = 10


def listen(pair: PortPair) -> list[socket.socket]:
    """At 127.0.0.1, and at ::1 if it exists: `localhost` must not lead to another program. Raises: InvalidInput."""
    for _ in range(_ATTEMPTS):
        try:
            return _on_both(pair.local or 0)
        except OSError as error:
            reason = os.strerror(error.errno or 0)
            if pair.local:
                break
    raise InvalidInput(
        f"cannot listen at local port {pair.local}: {reason}; choose another with LOCAL:{pair.remote}, or any "
        f"with 0:{pair.remote}"
    )


def _on_both(port: int) -> list[socket.socket]:
    first = socket.create_server(("127.0.0.1", port))
    try:
        return [first, socket.create_server(("::1", first.getsockname()[1]), family=socket.AF_INET6)]
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            return [first]
        first.close()
        raise
