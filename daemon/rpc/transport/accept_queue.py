"""Measures how many connections wait until a listening ZeroMQ socket accepts them.

Theory: ZeroMQ's I/O thread accepts one connection in each pass over those that have data. So the kernel's accept queue
is almost always empty, unless that thread is overloaded. The event loop does not notice such an overload by itself.
"""

import struct

import zmq

from daemon.rpc.transport.disconnect import tcp_info
from daemon.rpc.transport.handshake import read_value

#: where `struct tcp_info` has tcpi_unacked, which for a listening socket is the length of its accept queue.
_LENGTH = struct.Struct("=24xI")
_EVENT_TIMEOUT_MS = 1000


def bind_tcp(socket: zmq.Socket[bytes], endpoint: str) -> int:
    """Bind a socket that has no monitor yet, and return the listening file descriptor. Raises: zmq.ZMQError."""
    events = socket.get_monitor_socket(zmq.EVENT_LISTENING, f"inproc://listening-{id(socket)}")
    try:
        events.setsockopt(zmq.RCVTIMEO, _EVENT_TIMEOUT_MS)
        # ZeroMQ sends the event before `bind` returns
        socket.bind(endpoint)
        return read_value(events.recv_multipart())
    finally:
        socket.disable_monitor()
        events.close(0)


def queue_length(listening_fd: int) -> int:
    """The number of waiting connections; 0 when the kernel does not tell."""
    info = tcp_info(listening_fd, _LENGTH.size)
    return int(_LENGTH.unpack(info)[0]) if len(info) == _LENGTH.size else 0
