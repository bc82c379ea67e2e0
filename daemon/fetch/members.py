"""Lists the members of tar and zip archives, and fails if an archive is not whole.

Theory: tarfile takes a corrupt or missing header for the end of the archive, and stops before the checksum of the
compression. zipfile does not notice entries that a corrupt length in the central directory hides. These checks are
added here. An uncompressed tar archive has no checksum for the content of its files.
Source: POSIX pax, "ustar Interchange Format"; PKWARE APPNOTE 4.3.16, 4.4.2, 4.6.9, appendix D.
"""

import os
import stat
import struct
import tarfile
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import suppress
from typing import BinaryIO, Literal, NamedTuple, Protocol, Self, cast

from daemon.fetch.compression import Damaged, Decompressed, compression_of

_BLOCK = tarfile.BLOCKSIZE
_USTAR = slice(257, 262)
#: padding after the end marker that is read. Real archives have a few KB; the limit stops a decompression bomb.
_PADDING_MAX = 64 << 20
_LINK_MAX = 4096
_ZIP_UTF8_FLAG = 0x800
_ZIP_UNICODE_PATH = 0x7075
#: Unix and macOS, in the field "version made by".
_ZIP_POSIX = (3, 19)
_ZIP_END, _ZIP_END_BYTES, _ZIP_COUNT_MAX = b"PK\5\6", 22, 0xFFFF


class Readable(Protocol):
    """The content of a file."""

    def read(self, size: int, /) -> bytes:
        """At most `size` bytes; none only at the end."""


class Member(NamedTuple):
    """One entry of an archive. `content` can be read only until the next entry is requested."""

    name: str
    kind: Literal["file", "folder", "symlink", "hardlink", "special"]
    mode: int = 0
    #: of a link.
    target: str = ""
    content: Readable | None = None
    mtime: float | None = None


def open_tar(stream: Readable, *, needs_end_marker: bool, advice: str = "") -> tarfile.TarFile:
    class StrictInfo(tarfile.TarInfo):
        @classmethod
        def fromtarfile(cls, archive: tarfile.TarFile) -> Self:
            try:
                return super().fromtarfile(archive)
            except tarfile.HeaderError as error:
                if isinstance(error, tarfile.EOFHeaderError):  # type: ignore[attr-defined]
                    raise
                if not archive.offset:
                    raise Damaged(f"it does not begin with a tar header ({error})") from None
                if not isinstance(error, tarfile.EmptyHeaderError):  # type: ignore[attr-defined]
                    raise Damaged(f"the header at byte {archive.offset} is corrupt ({error})") from None
                if needs_end_marker:
                    raise Damaged(f"it is truncated: its end marker is missing{advice}") from None
                raise

    return tarfile.open(fileobj=cast(BinaryIO, stream), mode="r|", bufsize=1 << 16, tarinfo=StrictInfo)


def tar_compression(head: bytes) -> str:
    """The compression of an archive with this first block; "": none."""
    return "" if head[_USTAR] == b"ustar" else compression_of(head)


def tar_members(file: BinaryIO, *, needs_end_marker: bool) -> Iterator[Member]:
    """The members of a tar archive with any compression. Raises: Damaged, tarfile.TarError, OSError."""
    head = file.read(_BLOCK)
    file.seek(0)
    compression = tar_compression(head)
    stream = Decompressed(file, compression) if compression else file
    advice = "; if the archive is intact, set its checksum in options"
    with open_tar(stream, needs_end_marker=needs_end_marker, advice=advice) as tar:
        while (info := tar.next()) is not None:
            yield _tar_member(tar, info)
            # the library remembers every member that it has read
            tar.members.clear()  # type: ignore[attr-defined]
        if isinstance(stream, Decompressed):
            # all members are complete, so data that somebody has appended, such as a signature, does no harm
            stream.ignore_later_streams()
        check_padding(cast(Readable, tar.fileobj))


def _tar_member(tar: tarfile.TarFile, info: tarfile.TarInfo) -> Member:
    if info.isdir():
        return Member(info.name, "folder", info.mode)
    if info.issym() or info.islnk():
        return Member(info.name, "symlink" if info.issym() else "hardlink", target=info.linkname)
    if info.isreg():
        return Member(info.name, "file", info.mode, content=tar.extractfile(info), mtime=info.mtime)
    return Member(info.name, "special")


def check_padding(rest: Readable) -> None:
    """Read what follows the end marker. A header that was overwritten with zeros looks like that marker."""
    for _ in range(_PADDING_MAX // _BLOCK):
        block = rest.read(_BLOCK)
        if not block:
            return
        if block[_USTAR] == b"ustar":
            raise Damaged("it has members after its end marker, so it is corrupt or several archives in one")
    raise Damaged(f"it has more than {_PADDING_MAX >> 20} MB after its end marker")


def zip_members(file: BinaryIO) -> Iterator[Member]:
    """The members of a zip archive. Raises: Damaged, OSError, and the errors of zipfile and its decompressors."""
    with zipfile.ZipFile(file) as archive:
        _check_count(file, len(archive.infolist()))
        for info in archive.infolist():
            if info.header_offset < 0:
                raise Damaged("its central directory is corrupt")
            name, mode = _zip_name(info), info.external_attr >> 16
            # also for a folder: this compares the name with its copy in the local header
            with archive.open(info) as content:
                if name.endswith("/"):
                    yield Member(name, "folder", mode or 0o755)
                elif stat.S_ISLNK(mode):
                    yield Member(name, "symlink", target=os.fsdecode(content.read(_LINK_MAX)))
                elif stat.S_IFMT(mode) in (0, stat.S_IFREG):
                    yield Member(name, "file", mode or 0o644, content=content)
                else:
                    yield Member(name, "special")


def _check_count(file: BinaryIO, found: int) -> None:
    """Compare with the number of entries in the end record, which has 16 bits; writers saturate or wrap it."""
    file.seek(max(0, file.seek(0, os.SEEK_END) - _ZIP_END_BYTES - 0xFFFF))
    tail = file.read()
    end = tail.rfind(_ZIP_END, 0, len(tail) - _ZIP_END_BYTES + len(_ZIP_END))
    (stated,) = struct.unpack_from("<H", tail, end + 10)
    if stated not in (found & _ZIP_COUNT_MAX, _ZIP_COUNT_MAX):
        raise Damaged(f"its central directory is corrupt: it has {found} of {stated} entries")


def _zip_name(info: zipfile.ZipInfo) -> str:
    """The name as it was packed. Many programs write UTF-8 without setting the flag for it."""
    name, is_posix = info.orig_filename, info.create_system in _ZIP_POSIX
    if not info.flag_bits & _ZIP_UTF8_FLAG:
        raw = name.encode("cp437")
        if is_posix:
            name = os.fsdecode(raw)
        with suppress(UnicodeDecodeError):
            name = (_unicode_path(info.extra, raw) or raw).decode()
    return name if is_posix else name.replace("\\", "/")


def _unicode_path(extra: bytes, raw_name: bytes) -> bytes:
    """The name in the extra field that Windows programs add beside a name in a local code page."""
    while len(extra) >= 4:
        tag, length = struct.unpack_from("<HH", extra)
        field, extra = extra[4 : 4 + length], extra[4 + length :]
        if tag == _ZIP_UNICODE_PATH and field[:5] == struct.pack("<BI", 1, zlib.crc32(raw_name)):
            return field[5:]
    return b""
