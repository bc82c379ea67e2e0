"""Frames of the RPC: one small header and one body. Pure.

Theory: a connection carries calls in both directions: a server calls its nodes over the connections that they have
opened. The initiator of a call chooses its id; `from_initiator` keeps the ids of the two sides apart. A stream is a
call with DATA frames. These need credit: a side may send as many as the other side has granted.

Frames that leave for one peer at the same moment travel as one message: HEADER BODY HEADER BODY ... This costs a few
bytes, but saves wake-ups of the other side and of ZeroMQ's threads.

    REQUEST -> (DATA | CREDIT | END)* <-> (DATA | CREDIT | END)* <- ANSWER or FAILURE;  CANCEL -> at any time
"""

from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import Any

import msgspec

from daemon.model.errors import EncampError, InvalidInput, PeerFault, rebuild
lazy from daemon.model.older import texts as older_texts

#: frames that a side may send before it needs more credit.
STREAM_CREDIT = 32
#: the most bytes in one DATA frame, unless frame_size.py allows more.
CHUNK_BYTES = 64 * 1024
#: the most bytes in one message. A snapshot chunk or a job of a few MB fits; a runaway message does not.
MESSAGE_BYTES_MAX = 64 * 1024 * 1024
#: the most parts in one message. Further frames travel in the next message.
PARTS_MAX = 256
#: increases with every incompatible change of the frames.
PROTOCOL = 1
#: the WebSocket of the HTTP API that carries frames.
RPC_ROUTE = "/v1/encamp/rpc"


class Kind(IntEnum):
    """Kind of a frame."""

    REQUEST = 1
    ANSWER = 2
    FAILURE = 3
    DATA = 4
    CREDIT = 5
    END = 6
    CANCEL = 7
    #: keeps idle streams alive. From a client on a WebSocket it is a heartbeat, and promises further ones.
    PING = 8


class Header(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The header of a frame. `number` is the deadline in ms (REQUEST) or the granted credit (CREDIT)."""

    kind: int
    from_initiator: bool
    call_id: int
    method: str = ""
    number: int = 0
    protocol: int = PROTOCOL


class Failure(msgspec.Struct, frozen=True, array_like=True):
    """Body of a FAILURE frame."""

    code: str
    message: str
    details: dict[str, Any] = {}


_headers = msgspec.msgpack.Decoder(Header)
_failures = msgspec.msgpack.Decoder(Failure)
_encoder = msgspec.msgpack.Encoder()
#: errors that the decoder raises for malformed bytes.
_UNREADABLE = (msgspec.DecodeError, ValueError, TypeError, RecursionError)


def frames_of(parts: Sequence[bytes]) -> Iterator[tuple[Header, bytes]]:
    """The frames of one message, in order.

    Raises: PeerFault at the first part that is not a valid frame.
    """
    if not parts or len(parts) % 2:
        raise PeerFault(f"a message of {len(parts)} parts; headers and bodies come in pairs")
    for place in range(0, len(parts), 2):
        yield decode_header(parts[place]), parts[place + 1]


def join_frame(header: Header, body: bytes) -> bytes:
    """A frame as one message of a WebSocket: the length of its header in a byte, the header, the body."""
    encoded = encode_header(header)
    return b"".join((bytes([len(encoded)]), encoded, body))


def split_frame(message: bytes) -> tuple[Header, bytes]:
    """The reverse. Raises: PeerFault."""
    end = 1 + int.from_bytes(message[:1])
    return decode_header(message[1:end]), message[end:]


def check_size(method: str, body: bytes) -> None:
    """Raises InvalidInput for a request that the other side would drop, together with the connection."""
    # encryption adds a few bytes
    if len(body) > MESSAGE_BYTES_MAX - 1024:
        raise InvalidInput(
            f"{method} was not sent: it has {len(body) >> 20} MiB, and the limit is {MESSAGE_BYTES_MAX >> 20} MiB"
        )


def encode_header(header: Header) -> bytes:
    return _encoder.encode(header)


def decode_header(data: bytes | memoryview) -> Header:
    """Decode a header.

    Raises: PeerFault for anything that is not a header of our protocol version.
    """
    try:
        header = _headers.decode(data)
    except _UNREADABLE as error:
        raise PeerFault(f"not an encamp RPC frame: {error}") from error
    if header.protocol != PROTOCOL:
        raise PeerFault(
            f"the peer uses RPC protocol {header.protocol}, this side {PROTOCOL}: upgrade the older side"
        )
    return header


def encode_failure(error: BaseException) -> bytes:
    """Body from which the other side can rebuild the error. Unexpected errors become `internal`, with their class and
    message."""
    if isinstance(error, EncampError):
        return _encoder.encode(Failure(error.code, error.message, error.details))
    return _encoder.encode(Failure("internal", f"internal error: {type(error).__name__}: {error}"))


def decode_failure(data: bytes | memoryview) -> EncampError:
    """The error that the other side reported."""
    try:
        failure = _failures.decode(data)
    except _UNREADABLE as error:
        return PeerFault(f"the peer reported a failure that cannot be read: {error}")
    return rebuild(
        failure.code, failure.message, older_texts.error_details(failure.message) | failure.details
    )
