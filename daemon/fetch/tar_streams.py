"""Reads and writes tar archives as streams of pieces, with all headers, in bounded memory."""

import copy
import errno
import math
import os
import posixpath
import tarfile
from collections.abc import Iterable, Iterator
from typing import IO, cast

from daemon.fetch.compression import Damaged
from daemon.fetch.members import Readable, check_padding, open_tar

PIECE_BYTES = 64 * 1024
TAR_END = bytes(2 * tarfile.BLOCKSIZE)
#: of all headers of one member: tarfile reads them into memory.
HEADER_BYTES_MAX = 4 * 1024 * 1024
#: of one file, so that its map fills at most half of that.
_HOLES_MAX = 50_000
#: fields of a header block.
_SIZE, _CHECKSUM = slice(124, 136), slice(148, 156)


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
    if content is not None:
        yield from _read(info, content, info.size)
    yield _padding(info.size)


def file_pieces(info: tarfile.TarInfo, file: IO[bytes]) -> Iterator[bytes]:
    """Like `tar_pieces`, without the holes of an unbuffered file. Raises: OSError, ValueError."""
    parts = _find_extents(file.fileno(), info.size)
    if os.fstat(file.fileno()).st_size < info.size:
        raise _shrunk(info)
    stored_bytes = sum(length for _, length in parts)
    if stored_bytes == info.size:
        yield info.tobuf(tarfile.PAX_FORMAT)
    else:
        yield _sparse_header(info, parts)
    for offset, length in parts:
        file.seek(offset)
        yield from _read(info, file, length)
    yield _padding(stored_bytes)


def _find_extents(fd: int, size: int) -> list[tuple[int, int]]:
    """Holes that are tiny in relation to the file count as data."""
    found: list[tuple[int, int]] = []
    end = 0
    while end < size:
        try:
            start = os.lseek(fd, end, os.SEEK_DATA)
            hole = os.lseek(fd, start, os.SEEK_HOLE)
        except OSError as error:
            if error.errno == errno.ENXIO:
                break
            if error.errno in (errno.EINVAL, errno.EOPNOTSUPP):
                return [(0, size)]
            raise
        if start >= size:
            break
        # GNU tar reads each extent in whole blocks
        start -= start % tarfile.BLOCKSIZE
        hole += -hole % tarfile.BLOCKSIZE
        if found and start - end <= size // _HOLES_MAX:
            start, _ = found.pop()
        end = min(hole, size)
        found.append((start, end - start))
    return found


def _sparse_header(info: tarfile.TarInfo, parts: list[tuple[int, int]]) -> bytes:
    """The headers and the map of a file in GNU tar's PAX sparse format 1.0."""
    # GNU tar takes the file's size from the last extent
    lines = [f"{offset}\n{length}\n" for offset, length in (*parts, (info.size, 0))]
    sparse_map = f"{len(lines)}\n{''.join(lines)}".encode()
    sparse_map += _padding(len(sparse_map))
    folder, name = posixpath.split(info.name)
    member = copy.copy(info)
    member.name = posixpath.join(folder, "GNUSparseFile.0", name)
    member.size = 0
    member.pax_headers = {
        **info.pax_headers,
        # before the real name, because tarfile uses the later one
        "path": member.name,
        "GNU.sparse.major": "1",
        "GNU.sparse.minor": "0",
        "GNU.sparse.name": info.name,
        "GNU.sparse.realsize": str(info.size),
    }
    size = len(sparse_map) + sum(length for _, length in parts)
    return _with_size(member.tobuf(tarfile.PAX_FORMAT), size) + sparse_map


def _with_size(headers: bytes, size: int) -> bytes:
    """Set the size in the last block, from 8 GiB on in base 256: tarfile misreads a sparse file with a PAX size."""
    sized = tarfile.TarInfo()
    sized.size = size
    block = bytearray(headers[-tarfile.BLOCKSIZE :])
    block[_SIZE] = sized.tobuf(tarfile.GNU_FORMAT)[_SIZE]
    block[_CHECKSUM] = b" " * 8
    block[_CHECKSUM] = b"%06o\0 " % sum(block)
    return headers[: -tarfile.BLOCKSIZE] + block


def _read(info: tarfile.TarInfo, content: Readable, left: int) -> Iterator[bytes]:
    while left:
        data = content.read(min(left, PIECE_BYTES))
        if not data:
            raise _shrunk(info)
        left -= len(data)
        yield data


def _shrunk(info: tarfile.TarInfo) -> ValueError:
    return ValueError(f"{info.name!r} has shrunk while it was read; stop the programs that write to it")


def _padding(size: int) -> bytes:
    return bytes(-size % tarfile.BLOCKSIZE)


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
