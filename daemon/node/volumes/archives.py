"""Exports a volume as a tar archive, and imports one into an empty volume. Blocking.

Theory: an import unpacks into a private directory inside the volume. Only a complete archive is committed, by renaming
that directory; its contents then move up. After a crash, `files.settle_import` removes the first or finishes
the second.
"""

from __future__ import annotations

import os
import stat
import tarfile
import tempfile
from collections import Counter
from collections.abc import Generator, Iterable, Iterator
from contextlib import closing, suppress
from decimal import Decimal
from typing import IO

from daemon.api.volume_data import FileEntry
from daemon.fetch.compression import Damaged
from daemon.fetch.tar_streams import PIECE_BYTES, TAR_END, extents, file_pieces, tar_entries, tar_pieces
from daemon.model.base import NS_PER_S, decode, encode
from daemon.node.disk.transfer import Names
from daemon.node.volumes import files
from daemon.node.volumes.files import IMPORTED, IMPORTING
from plugins import mounts
from plugins.folder import Folder

_XATTR = "SCHILY.xattr."
_TYPES = {
    stat.S_IFREG: tarfile.REGTYPE,
    stat.S_IFDIR: tarfile.DIRTYPE,
    stat.S_IFLNK: tarfile.SYMTYPE,
    stat.S_IFIFO: tarfile.FIFOTYPE,
    stat.S_IFCHR: tarfile.CHRTYPE,
    stat.S_IFBLK: tarfile.BLKTYPE,
}
_MODES = {kind: mode for mode, kind in _TYPES.items()}
#: the extended attributes that grant no privilege, and the others that Linux has.
_PLAIN_XATTRS = (b"user.", b"system.posix_acl_")
_PRIVILEGED_XATTRS = (b"security.", b"trusted.")


def export(path: str, inner: str = "") -> Generator[bytes]:
    """The archive of a volume, or of one of its directories. Raises: OSError, ValueError, Damaged."""
    first_names: dict[str, str] = {}
    with (
        Folder.at(path) as volume,
        files.parent_of(volume, _names(inner.lstrip("/"))) as (above, last),
        above.folder(last) as root,
        closing(files.walk(root)) as found,
    ):
        for parent, entry in found:
            info = _header(entry)
            if entry.inode in first_names:
                info.type, info.linkname, info.size = tarfile.LNKTYPE, first_names[entry.inode], 0
            if not info.size:
                yield from tar_pieces(info, None)
            elif (fd := files.open_listed(parent, os.fsdecode(entry.path[-1]), entry.inode)) is None:
                continue
            else:
                with os.fdopen(fd, "rb", buffering=0) as file:
                    yield from file_pieces(info, file)
            if entry.has_hard_links:
                first_names.setdefault(entry.inode, info.name)
    yield TAR_END


def _header(entry: FileEntry) -> tarfile.TarInfo:
    info = tarfile.TarInfo(os.fsdecode(b"/".join((b".", *entry.path))))
    info.type, info.mode, info.size = _TYPES[stat.S_IFMT(entry.mode)], stat.S_IMODE(entry.mode), entry.size
    info.uid, info.gid, info.mtime = entry.uid, entry.gid, entry.mtime_ns // NS_PER_S
    info.linkname = os.fsdecode(entry.link_target)
    info.devmajor, info.devminor = os.major(entry.device), os.minor(entry.device)
    info.pax_headers = {"mtime": f"{Decimal(entry.mtime_ns) / NS_PER_S:f}"} | {
        _xattr_key(key): value.decode(errors="surrogateescape") for key, value in entry.xattrs.items()
    }
    return info


def _xattr_key(name: bytes) -> str:
    """Escaped as by GNU tar, because `=` ends the key of a PAX record."""
    return _XATTR + os.fsdecode(name).replace("%", "%25").replace("=", "%3D")


def _xattr_name(key: str) -> bytes:
    return os.fsencode(key.removeprefix(_XATTR).replace("%3D", "=").replace("%25", "%"))


def _names(text: str) -> Names:
    if text.startswith("/"):
        raise ValueError(f"the absolute path {text[:300]!r} leaves the volume")
    return tuple(os.fsencode(each) for each in text.split("/") if each not in ("", "."))


def import_(path: str, archive: Iterable[bytes], *, is_restricted: bool) -> list[str]:
    """Unpack all of an archive, or nothing. Returns warnings. Raises: OSError, ValueError, Damaged."""
    dropped: Counter[str] = Counter()
    with Folder.at(path) as root:
        if not files.is_empty(root):
            raise ValueError("the volume is not empty; import into a new volume")
        own = files.describe(root, ".", ())
        try:
            with (
                root.make(IMPORTING, 0o700) as private,
                private.make(IMPORTED, 0o700) as top,
                tempfile.TemporaryFile() as directories,
            ):
                directories.write(encode(own).hex().encode() + b"\n")
                for info, content in tar_entries(archive):
                    if (entry := _entry(info, dropped, is_restricted=is_restricted)) is not None:
                        _unpack(top, entry, info, content)
                        if info.isdir():
                            directories.write(encode(entry).hex().encode() + b"\n")
                # afterwards, because creating a file changes the time of its directory
                directories.seek(0)
                for entry in (decode(bytes.fromhex(line.decode()), FileEntry) for line in directories):
                    with files.parent_of(top, entry.path) as (parent, name):
                        files.set_metadata(parent, name, entry)
                mounts.sync(root)
                os.rename(IMPORTED, IMPORTED, src_dir_fd=private.fd, dst_dir_fd=root.fd)
        except ArithmeticError as error:
            raise Damaged(f"a number in a header is out of range ({error})") from None
        finally:
            files.settle_import(path)
    return [f"{what} were left out ({count})" for what, count in dropped.items()]


def _entry(info: tarfile.TarInfo, dropped: Counter[str], *, is_restricted: bool) -> FileEntry | None:
    """The entry without what must not be created; None if nothing is left of it."""
    kind = stat.S_IFREG if info.isreg() or info.islnk() else _MODES.get(info.type)
    path, mode = _names(info.name), info.mode & 0o7777
    if (
        kind is None
        or (not path and not info.isdir())
        or os.fsdecode(b"".join(path[:1])) in (IMPORTING, IMPORTED)
    ):
        raise Damaged(f"its member {files.shown(path)} has an unsupported type or name")
    if not (0 <= info.uid < 2**32 - 1 and 0 <= info.gid < 2**32 - 1):
        raise Damaged(f"the owner of {files.shown(path)} is out of range")
    if is_restricted and (info.ischr() or info.isblk()):
        dropped["devices"] += 1
        return None
    if is_restricted and not info.isdir() and mode & (stat.S_ISUID | stat.S_ISGID):
        dropped["setuid and setgid bits"] += 1
        mode &= ~(stat.S_ISUID | stat.S_ISGID)
    xattrs = {}
    for key, value in info.pax_headers.items():
        name = _xattr_name(key)
        if key.startswith(_XATTR) and name.startswith(
            _PLAIN_XATTRS + (() if is_restricted else _PRIVILEGED_XATTRS)
        ):
            xattrs[name] = value.encode(errors="surrogateescape")
        elif key.startswith((_XATTR, "SCHILY.acl.")):
            dropped["file capabilities or other extended attributes"] += 1
    return FileEntry(
        path=path,
        mode=kind | mode,
        uid=info.uid,
        gid=info.gid,
        mtime_ns=int(Decimal(info.pax_headers.get("mtime", info.mtime)).min(2**33).max(-(2**33)) * NS_PER_S),
        link_target=os.fsencode(info.linkname),
        device=os.makedev(info.devmajor, info.devminor) if info.ischr() or info.isblk() else 0,
        xattrs=xattrs,
    )


def _unpack(top: Folder, entry: FileEntry, info: tarfile.TarInfo, content: IO[bytes] | None) -> None:
    try:
        with files.parent_of(top, entry.path, make=0o755) as (parent, name):
            if info.isdir():
                parent.make(name, 0o700).close()
                return
            if info.islnk() and _names(info.linkname) == entry.path:
                return  # tar writes this for a file that was named twice
            with suppress(FileNotFoundError):
                os.unlink(name, dir_fd=parent.fd)
            if info.islnk():
                files.link(top, _names(info.linkname), parent, name)
                return
            files.create(parent, name, entry)
            if content is not None:
                with open(parent.file(name, os.O_WRONLY), "wb", buffering=0) as file:
                    for offset, data in _data(info, content):
                        files.write_at(file.fileno(), data, offset)
                    file.truncate(info.size)
            files.set_metadata(parent, name, entry)
    except NotADirectoryError:
        raise ValueError(
            f"the path {files.shown(entry.path)} passes through a link or a file, and may leave the volume"
        ) from None
    except tarfile.TarError as error:
        raise Damaged(f"it is truncated or corrupt in {files.shown(entry.path)} ({error})") from None


def _data(info: tarfile.TarInfo, content: IO[bytes]) -> Iterator[tuple[int, bytes]]:
    """The pieces of a file that are not zeros, with their offsets."""
    for start, length in extents(info):
        for offset in range(start, start + length, PIECE_BYTES):
            data = content.read(min(PIECE_BYTES, start + length - offset))
            if data != bytes(len(data)):
                yield offset, data
