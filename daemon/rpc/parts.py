"""Sends and reads ZeroMQ messages of several parts. pyzmq's own functions spend more time on enums than on parts."""

from __future__ import annotations

import zmq

_LAST, _MORE = int(zmq.NOBLOCK), int(zmq.NOBLOCK | zmq.SNDMORE)


def send_parts(socket: zmq.Socket[bytes], parts: list[bytes]) -> None:
    """Send a message without waiting. Raises: zmq.Again, zmq.ZMQError."""
    for part in parts[:-1]:
        socket.send(part, _MORE)
    socket.send(parts[-1], _LAST)


def read_parts(socket: zmq.Socket[bytes], flags: int) -> list[bytes]:
    """A message, or the rest of one. Raises: zmq.Again."""
    parts = []
    while True:
        part = socket.recv(flags, copy=False)
        parts.append(part.bytes)
        if not part.more:
            return parts
