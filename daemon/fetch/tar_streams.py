"""Reads and writes tar archives as streams of pieces, with all headers, in bounded memory."""

from __future__ import annotations

import math
import tarfile
from collections.abc import Iterable, Iterator
from typing import IO, cast

from daemon.fetch.compression import Damaged
from daemon.fetch.members import Readable, check_padding, open_tar

PIECE_BYTES = 64 * 1024
TAR_END = bytes(2 * tarfile.BLOCKSIZE)
#: of all headers of one member: tarfile reads them into memory.
HEADER_BYTES_MAX = 4 * 1024 * 1024


class PieceReader:
    """A file whose content is these pieces."""

    def __init__(self, pieces: Iterable[bytes]) -> None:
        self._pieces = filter(None, pieces)
        self._rest = memoryview(b"")
        #: how many more bytes may be read.
        self.allowed: float = math.inf

    def read(self, size: int) -> bytes:
        """At most `size` bytes; none only at the end. Raises: Damaged."""
        rest = self._rest or memoryview(next(self._pieces, b""))
        data, self._rest = bytes(rest[:size]), rest[size:]
        self.allowed -= len(data)
        if self.allowed < 0:
            raise Damaged(f"a header has more than {HEADER_BYTES_MAX >> 20} MB")
        return data


def tar_entries(pieces: Iterable[bytes]) -> Iterator[tuple[tarfile.TarInfo, IO[bytes] | None]]:
    """Each header of an uncompressed archive, with a content that must be read before the next.

    The content has only the `extents` of the file. Raises: Damaged.
    """
    reader = PieceReader(pieces)
    reader.allowed = HEADER_BYTES_MAX
    try:
        with open_tar(reader, needs_end_marker=True) as tar:
            while (info := tar.next()) is not None:
                if (
                    info.size < 0
                    or sum(len(key + value) for key, value in tar.pax_headers.items()) > PIECE_BYTES
                ):
                    raise Damaged(f"the header at byte {info.offset} is corrupt")
                # tarfile prefers the made-up path that GNU tar adds for a long or non-ASCII name
                info.name = info.pax_headers.get("GNU.sparse.name", info.name)
                reader.allowed = math.inf
                yield info, tar.extractfile(_stored(info)) if info.isreg() else None
                reader.allowed = HEADER_BYTES_MAX
                tar.members.clear()  # type: ignore[attr-defined]
                if tar.offset - tar.fileobj.tell() > HEADER_BYTES_MAX:
                    # tarfile would count up to that offset, even beyond the end of the stream
                    raise Damaged(f"the size in the header at byte {info.offset} is wrong")
            reader.allowed = math.inf
            check_padding(cast(Readable, tar.fileobj))
    except (tarfile.TarError, RecursionError, ValueError, LookupError) as error:
        raise Damaged(f"it is truncated or corrupt ({error})") from None


def extents(info: tarfile.TarInfo) -> list[tuple[int, int]]:
    """The offsets and lengths of the parts of a file that are no holes."""
    return [(0, info.size)] if info.sparse is None else cast(list[tuple[int, int]], info.sparse)


def _stored(info: tarfile.TarInfo) -> tarfile.TarInfo:
    if any(min(offset, length) < 0 or offset + length > info.size for offset, length in extents(info)):
        raise Damaged(f"the map of the sparse file at byte {info.offset} is corrupt")
    stored = tarfile.TarInfo(info.name)
    stored.offset_data, stored.size = info.offset_data, sum(length for _, length in extents(info))
    return stored


def tar_pieces(info: tarfile.TarInfo, content: Readable | None) -> Iterator[bytes]:
    """One member. Raises: ValueError, if the content is shorter than the header says."""
    yield info.tobuf(tarfile.PAX_FORMAT)
    left = info.size
    while content is not None and left:
        if not (data := content.read(min(left, PIECE_BYTES))):
            raise ValueError(
                f"{info.name!r} has shrunk while it was read; stop the programs that write to it"
            )
        left -= len(data)
        yield data
    yield bytes(-info.size % tarfile.BLOCKSIZE)


def gathered(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """The same bytes in fewer pieces, none of which is empty."""
    waiting = bytearray()
    for piece in pieces:
        waiting += piece
        if len(waiting) >= PIECE_BYTES:
            yield bytes(waiting)
            waiting.clear()
    if waiting:
        yield bytes(waiting)
