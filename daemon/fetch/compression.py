"""Decompresses gzip, bzip2, xz and Zstandard data, and reports all damage that the format can reveal.

Theory: a compressed file may consist of several streams; parallel compressors write one for each block. The file
classes of bz2 and lzma take a damaged later stream for trailing garbage and end silently, so the streams are chained
here.
Source: RFC 1952; RFC 8878, 3.1; the .xz file format, 2.2.
"""

import bz2
import lzma
import re
import zlib
from collections.abc import Callable
from compression import zstd
from functools import partial
from typing import BinaryIO, Protocol

#: what the decompressors raise; that of bz2 raises OSError.
CORRUPT = (zlib.error, lzma.LZMAError, zstd.ZstdError)
_PIECE = 1 << 16
_MAGIC = {
    "gz": re.compile(rb"\x1f\x8b"),
    "bz2": re.compile(rb"BZh[1-9]"),
    # the second form is the legacy .lzma format
    "xz": re.compile(rb"\xfd7zXZ\0|\x5d\0\0"),
    # the second form is a skippable frame, with which pzstd begins
    "zst": re.compile(rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18"),
}


class Damaged(Exception):
    """The data is truncated, corrupt or in another format. The message is a clause that says which."""


class _Decompressor(Protocol):
    @property
    def eof(self) -> bool: ...
    @property
    def needs_input(self) -> bool: ...
    @property
    def unused_data(self) -> bytes: ...
    def decompress(self, data: bytes, max_length: int) -> bytes: ...


class _Zlib:
    """zlib with the interface of the other decompressors."""

    def __init__(self, window_bits: int) -> None:
        self._inner = zlib.decompressobj(window_bits)
        self.eof, self.needs_input, self.unused_data = False, True, b""

    def decompress(self, data: bytes, max_length: int) -> bytes:
        inner = self._inner
        output = inner.decompress(inner.unconsumed_tail + data, max_length)
        self.eof, self.unused_data = inner.eof, inner.unused_data
        self.needs_input = not inner.unconsumed_tail and len(output) < max_length
        return output


_DECOMPRESSORS: dict[str, Callable[[], _Decompressor]] = {
    "gz": partial(_Zlib, 16 + zlib.MAX_WBITS),
    "zlib": partial(_Zlib, zlib.MAX_WBITS),
    "bz2": bz2.BZ2Decompressor,
    "xz": lzma.LZMADecompressor,
    "zst": zstd.ZstdDecompressor,
}


def compression_of(head: bytes) -> str:
    """The format of data that begins with these bytes; "" if it is not compressed."""
    return next((kind for kind, magic in _MAGIC.items() if magic.match(head)), "")


class Decompressed:
    """The content of a compressed file, to be read once from start to end."""

    def __init__(self, file: BinaryIO, kind: str) -> None:
        self._file = file
        self._create = _DECOMPRESSORS[kind]
        self._stream = self._create()
        self._is_last = False

    def ignore_later_streams(self) -> None:
        """End after the current stream, whose checksum is still verified."""
        self._is_last = True

    def read(self, size: int) -> bytes:
        """At most `size` bytes; none only at the end. Raises: Damaged, OSError."""
        while True:
            data = b""
            if self._stream.eof:
                if self._is_last or not (data := self._after_padding()):
                    self._is_last = True
                    return b""
                self._stream = self._create()
            elif self._stream.needs_input and not (data := self._file.read(_PIECE)):
                raise Damaged("the compressed data is truncated")
            try:
                if output := self._stream.decompress(data, size):
                    return output
            except (*CORRUPT, OSError) as error:
                raise Damaged(f"the compressed data is corrupt or in another format ({error})") from None

    def _after_padding(self) -> bytes:
        """The first bytes of the next stream, if there is one."""
        data = self._stream.unused_data.lstrip(b"\0")
        while not data and (piece := self._file.read(_PIECE)):
            data = piece.lstrip(b"\0")
        return data
