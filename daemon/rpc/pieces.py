"""How the bytes of a blob travel: in pieces, each compressed by itself as one frame of Zstandard. Pure.

Theory: no piece depends on another, so a transfer can continue at any byte, and with any server.
Source: RFC 8878.
"""

from compression import zstd

from daemon.model.errors import InvalidInput

#: the uncompressed bytes in one request that uploads, and in one answer to a node or server.
WRITE_BYTES_MAX = 2 << 20
READ_BYTES = 1 << 20
#: the most pieces in one request.
PIECES_MAX = 64
#: a frame names the memory that it needs, and gets at most 8 MiB.
_LIMITS: dict[int, int] = {zstd.DecompressionParameter.window_log_max: 23}


def pack(content: bytes) -> bytes:
    # higher levels save a few percent, and are slower than a fast network
    return zstd.compress(content, level=1)


def unpack(data: bytes, bytes_max: int) -> bytes:
    """Never produces more than `bytes_max`, whatever the frame claims. Raises: InvalidInput."""
    decompressor = zstd.ZstdDecompressor(options=_LIMITS)
    try:
        content = decompressor.decompress(data, bytes_max + 1)
    except zstd.ZstdError as error:
        raise InvalidInput(f"a piece of a blob cannot be decompressed: {error}") from None
    if len(content) > bytes_max:
        raise InvalidInput(f"a piece of a blob has more than the {bytes_max} bytes that were expected")
    if not decompressor.eof or decompressor.unused_data:
        raise InvalidInput("a piece of a blob is not exactly one frame of Zstandard")
    return content
