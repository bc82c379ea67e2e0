"""`python -m daemon.copying ORDER`: the task's end of one copy.

Standard input is a socket that carries the stream, so the process ends with the agent. The reason of a failure is on
standard error.
"""

import os
import socket
import sys

import msgspec

from daemon.copying.confine import enter
from daemon.copying.order import Order
from daemon.copying.receiver import receive
from daemon.copying.records import CopyError
from daemon.copying.sender import send


def copy(order: Order, channel: socket.socket) -> None:
    """Raises: CopyError, ConnectionError."""
    try:
        side = enter(order.view)
    except OSError as error:
        advice = (
            "; `encamp cp` needs an agent that runs as root" if isinstance(error, PermissionError) else ""
        )
        raise CopyError(f"cannot enter the task: {error.strerror}{advice}") from None
    path = os.fsencode(order.path)
    if order.is_upload:
        chunks = iter(lambda: channel.recv(order.chunk_bytes), b"")
        receive(chunks, path, os.fsencode(order.name), side)
    else:
        for chunk in send(path, side, order.chunk_bytes):
            channel.sendall(chunk)


if __name__ == "__main__":
    try:
        copy(msgspec.json.decode(sys.argv[1], type=Order), socket.socket(fileno=0))
    except (CopyError, ConnectionError) as failure:
        sys.exit(str(failure))
