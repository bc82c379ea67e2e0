"""Turns the events of a socket monitor into errors that people can understand, while a connection is being made.

Theory: ZeroMQ distinguishes four outcomes. No process listens: the attempt is closed. A process listens, but the
handshake fails: the keys do not match. The server refuses our key. Or the connection is established. A server that dies
during the handshake looks the same as one with other keys, so only a repeated failure says that the keys do not match.
"""

import zmq

from daemon.model.errors import EncampError, PermissionDenied, Unavailable
from daemon.rpc.address import Address

EVENTS = (
    zmq.EVENT_HANDSHAKE_SUCCEEDED
    | zmq.EVENT_HANDSHAKE_FAILED_AUTH
    | zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL
    | zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL
    | zmq.EVENT_DISCONNECTED
    | zmq.EVENT_CLOSED
    | zmq.EVENT_CONNECT_RETRIED
)


def read_event(parts: list[bytes]) -> int:
    """The number of the event in a monitor's message."""
    return int.from_bytes(parts[0][:2], "little")


def read_value(parts: list[bytes]) -> int:
    """The value of the event. When a connection is made, this is its file descriptor."""
    return int.from_bytes(parts[0][2:6], "little", signed=True)


def failure(event: int, address: Address, *, has_keys: bool) -> EncampError | None:
    """The reason why there is no connection after this event; None when the connection is established."""
    if event == zmq.EVENT_HANDSHAKE_SUCCEEDED:
        return None
    if event == zmq.EVENT_HANDSHAKE_FAILED_AUTH:
        return PermissionDenied(
            f"{address} refuses our key: it was revoked, or was derived from a cluster key that is no longer "
            "accepted; `encamp operator keys list` on a server shows the keys",
            key_refused=True,
        )
    if event in (zmq.EVENT_CLOSED, zmq.EVENT_CONNECT_RETRIED):
        return Unavailable(f"nothing responds at {address}", retry_after_s=1)
    if event == zmq.EVENT_DISCONNECTED:
        return Unavailable(f"the connection to {address} was lost", retry_after_s=1)
    if has_keys:
        return PermissionDenied(
            f"the agent at {address} does not have the expected server key: the key file belongs to another "
            "cluster or is out of date, or that agent runs without keys",
            unconfirmed=True,
        )
    return PermissionDenied(
        f"the agent at {address} requires a key: specify a key file with `key_file` in an agent's "
        "configuration, with -key-file or ENCAMP_KEY_FILE for commands",
        unconfirmed=True,
    )


def is_unconfirmed(error: EncampError) -> bool:
    """Whether the handshake broke off without a reason, so that another try may end differently."""
    return bool(error.details.get("unconfirmed"))
