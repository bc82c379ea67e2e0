"""Prepares a ZeroMQ socket for the family of an address."""

import zmq


def endpoint(socket: zmq.Socket[bytes], address: object) -> str:
    """The argument for `bind` or `connect`. IPv6 is on only for its literals, or names would prefer it to IPv4."""
    text = str(address)
    socket.setsockopt(zmq.IPV6, text.startswith("tcp://["))
    return text
