"""The format of a copy. Pure.

Theory: a stream describes one file or one folder, depth first. A record names an entry of the current folder, never a
path, so no stream can leave the folder in which it begins. Each record has its length in front, and a `File` is
followed by its contents.
"""

from collections.abc import Iterable, Iterator
from typing import Annotated

import msgspec

#: folders within each other. Each level keeps two files open, and macOS allows a process 256.
DEPTH_MAX = 100
RECORD_BYTES_MAX = 16 * 1024
_LENGTH_BYTES = 2

_Mode = Annotated[int, msgspec.Meta(ge=0, le=0o777)]
_Time = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]


class CopyError(Exception):
    """A copy cannot go on. The text is for the user."""


class _Record(msgspec.Struct, frozen=True, array_like=True, tag=True, gc=False):
    pass


class File(_Record, frozen=True):
    name: bytes
    mode: _Mode
    modified_ns: _Time
    size: Annotated[int, msgspec.Meta(ge=0)]


class Link(_Record, frozen=True):
    name: bytes
    target: bytes


class Enter(_Record, frozen=True):
    """A folder. The records up to its `Leave` are its contents."""

    name: bytes
    mode: _Mode
    modified_ns: _Time


class Leave(_Record, frozen=True):
    pass


class Omitted(_Record, frozen=True):
    """An entry that is not copied. `is_failure` is False for those that no copy could have, such as sockets."""

    name: bytes
    reason: str
    is_failure: bool


Record = File | Link | Enter | Leave | Omitted
_decoder: msgspec.msgpack.Decoder[Record] = msgspec.msgpack.Decoder(Record)


def encode(record: Record) -> bytes:
    body = msgspec.msgpack.encode(record)
    return len(body).to_bytes(_LENGTH_BYTES) + body


class Reader:
    """Takes records and contents from chunks of any size."""

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self._chunks = iter(chunks)
        self._rest = memoryview(b"")

    def record(self) -> Record:
        """Raises: CopyError."""
        length = int.from_bytes(b"".join(self.contents(_LENGTH_BYTES)))
        if length > RECORD_BYTES_MAX:
            raise CopyError(f"the other side has sent a record of {length} bytes")
        try:
            return _decoder.decode(b"".join(self.contents(length)))
        except (msgspec.DecodeError, ValueError, RecursionError) as error:
            raise CopyError(f"the other side has sent a record that is not valid: {error}") from None

    def contents(self, size: int) -> Iterator[memoryview]:
        """The next so many bytes. Raises: CopyError."""
        while size:
            if not self._rest:
                self._rest = memoryview(next(self._chunks, b""))
            if not self._rest:
                raise CopyError("the copy was interrupted")
            piece, self._rest = self._rest[:size], self._rest[size:]
            size -= len(piece)
            yield piece
