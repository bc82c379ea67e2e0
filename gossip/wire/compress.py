"""Compression of push/pulls, with a limit for the decompressed size. Pure.

Theory: zlib level 1 costs 4 us per KiB, which is worth it only for whole tables. The output is produced only up to the
limit, so a decompression bomb costs no more than a valid frame. Packets are never compressed, because they have enough
room.
"""

import zlib

from gossip import limits
from gossip.errors import DecodeError
from gossip.wire.messages import Kind

WORTH_BYTES = 1024
"""Smaller frames are not compressed."""

_MARK = bytes([Kind.COMPRESS])


def compress(data: bytes) -> bytes:
    """Return the data or its compressed form, whichever is smaller."""
    if len(data) < WORTH_BYTES:
        return data
    packed = _MARK + zlib.compress(data, 1)
    return packed if len(packed) < len(data) else data


def decompress(data: bytes, bytes_max: int = limits.STREAM_PLAIN_BYTES_MAX) -> bytes:
    """Undo `compress`. Raises: DecodeError for invalid input, trailing bytes, or output above the limit."""
    if data[:1] != _MARK:
        return data
    unpacker = zlib.decompressobj()
    try:
        plain = unpacker.decompress(data[1:], bytes_max + 1)
    except zlib.error as error:
        raise DecodeError("malformed", "compressed data") from error
    if len(plain) > bytes_max:
        raise DecodeError("too_large", "decompressed data")
    if not unpacker.eof or unpacker.unused_data:
        raise DecodeError("malformed", "compressed data is cut or has a tail")
    return plain
