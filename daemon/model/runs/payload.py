"""The payload of a dispatched job: the state stores it compressed, the node unpacks it into the task's file. Pure."""

import zlib

from daemon.model.errors import InvalidInput

PAYLOAD_BYTES_MAX = 16 * 1024


def pack_payload(data: bytes) -> bytes:
    """The compressed form. Empty data stays empty.

    Raises: InvalidInput, when it is larger than PAYLOAD_BYTES_MAX.
    """
    if len(data) > PAYLOAD_BYTES_MAX:
        raise InvalidInput(
            f"the payload has {len(data)} bytes; a dispatch carries at most {PAYLOAD_BYTES_MAX}"
        )
    return zlib.compress(data) if data else b""


def unpack_payload(stored: bytes) -> bytes:
    """The original data.

    Raises: InvalidInput, when `stored` does not come from `pack_payload`.
    """
    if not stored:
        return b""
    reader = zlib.decompressobj()
    try:
        data = reader.decompress(stored, PAYLOAD_BYTES_MAX + 1)
    except zlib.error as error:
        raise InvalidInput(f"the stored payload cannot be unpacked: {error}") from error
    if not reader.eof or len(data) > PAYLOAD_BYTES_MAX:
        raise InvalidInput(f"the stored payload is truncated, or has more than {PAYLOAD_BYTES_MAX} bytes")
    return data
