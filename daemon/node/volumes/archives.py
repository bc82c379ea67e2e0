"""Exports a volume as a tar archive, and imports one into an empty volume. Blocking.

Theory: an import unpacks into a private directory inside the volume. Only a complete archive is committed, by renaming
that directory; its contents then move up. After a crash, `files.settle_import` removes the first or finishes
the second.
"""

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
from daemon.node.volumes import files
from daemon.node.volumes.files import IMPORTED, IMPORTING, Names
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
    first_names: dict[str, str] = {}  # by inode; further names of a file become hard links to the first
    with (
        files.open_root(path) as volume,
        files.parent_of(volume, _names(inner.lstrip("/"))) as (above, last),
        above.folder(last) as root,
        closing(files.walk(root)) as entries,
    ):
        for parent, entry in entries:
            info = _header(entry)
            if entry.inode in first_names:
                info.type = tarfile.LNKTYPE
                info.linkname = first_names[entry.inode]
                info.size = 0
            if not info.size:
                yield from tar_pieces(info, None)
            else:
                fd = files.open_listed(parent, os.fsdecode(entry.path[-1]), entry.inode)
                if fd is None:
                    continue
                with os.fdopen(fd, "rb", buffering=0) as file:
                    yield from file_pieces(info, file)
            if entry.has_hard_links:
                first_names.setdefault(entry.inode, info.name)
    yield TAR_END


def _header(entry: FileEntry) -> tarfile.TarInfo:
    info = tarfile.TarInfo(os.fsdecode(b"/".join((b".", *entry.path))))
    info.type = _TYPES[stat.S_IFMT(entry.mode)]
    info.mode = stat.S_IMODE(entry.mode)
    info.size = entry.size
    info.uid, info.gid = entry.uid, entry.gid
    info.mtime = entry.mtime_ns // NS_PER_S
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
        root_entry = files.describe(root, ".", ())
        try:
            with (
                root.make(IMPORTING, 0o700) as private,
                private.make(IMPORTED, 0o700) as top,
                tempfile.TemporaryFile() as directories,
            ):
                _spool(directories, root_entry)
                for info, content in tar_entries(archive):
                    entry = _entry(info, dropped, is_restricted=is_restricted)
                    if entry is None:
                        continue
                    _unpack(top, entry, info, content)
                    if info.isdir():
                        _spool(directories, entry)
                # directories get their metadata last, because creating a file changes the time of its directory
                for entry in _spooled(directories):
                    with files.parent_of(top, entry.path) as (parent, name):
                        files.set_metadata(parent, name, entry)
                mounts.sync(root)
                os.rename(IMPORTED, IMPORTED, src_dir_fd=private.fd, dst_dir_fd=root.fd)
        except ArithmeticError as error:
            raise Damaged(f"a number in a header is out of range ({error})") from None
        finally:
            files.settle_import(path)
    return [f"{what} were left out ({count})" for what, count in dropped.items()]


def _spool(file: IO[bytes], entry: FileEntry) -> None:
    """Keep an entry in a file, so that memory does not grow with the archive."""
    file.write(encode(entry).hex().encode() + b"\n")


def _spooled(file: IO[bytes]) -> Iterator[FileEntry]:
    file.seek(0)
    for line in file:
        yield decode(bytes.fromhex(line.decode()), FileEntry)


def _entry(info: tarfile.TarInfo, dropped: Counter[str], *, is_restricted: bool) -> FileEntry | None:
    """Convert a tar header into the entry to create; None if the member is skipped. Raises: Damaged.

    A restricted import leaves out devices, setuid and setgid bits, and privileged extended attributes. `dropped` counts
    what is left out.
    """
    kind = stat.S_IFREG if info.isreg() or info.islnk() else _MODES.get(info.type)
    path = _names(info.name)
    mode = info.mode & 0o7777
    is_file_as_root = not path and not info.isdir()
    has_reserved_name = bool(path) and os.fsdecode(path[0]) in (IMPORTING, IMPORTED)
    if kind is None or is_file_as_root or has_reserved_name:
        raise Damaged(f"its member {files.shown(path)} has an unsupported type or name")
    if not (0 <= info.uid < 2**32 - 1 and 0 <= info.gid < 2**32 - 1):
        raise Damaged(f"the owner of {files.shown(path)} is out of range")
    if is_restricted and (info.ischr() or info.isblk()):
        dropped["devices"] += 1
        return None
    if is_restricted and not info.isdir() and mode & (stat.S_ISUID | stat.S_ISGID):
        dropped["setuid and setgid bits"] += 1
        mode &= ~(stat.S_ISUID | stat.S_ISGID)
    xattrs = _allowed_xattrs(info, dropped, is_restricted=is_restricted)
    mtime_s = Decimal(info.pax_headers.get("mtime", info.mtime))
    clamped_mtime_s = mtime_s.min(2**33).max(-(2**33))
    return FileEntry(
        path=path,
        mode=kind | mode,
        uid=info.uid,
        gid=info.gid,
        mtime_ns=int(clamped_mtime_s * NS_PER_S),
        link_target=os.fsencode(info.linkname),
        device=os.makedev(info.devmajor, info.devminor) if info.ischr() or info.isblk() else 0,
        xattrs=xattrs,
    )


def _allowed_xattrs(
    info: tarfile.TarInfo, dropped: Counter[str], *, is_restricted: bool
) -> dict[bytes, bytes]:
    """The extended attributes of a member that may be set. The others are counted in `dropped`."""
    allowed_prefixes = _PLAIN_XATTRS if is_restricted else _PLAIN_XATTRS + _PRIVILEGED_XATTRS
    xattrs = {}
    for key, value in info.pax_headers.items():
        name = _xattr_name(key)
        if key.startswith(_XATTR) and name.startswith(allowed_prefixes):
            xattrs[name] = value.encode(errors="surrogateescape")
        elif key.startswith((_XATTR, "SCHILY.acl.")):
            dropped["file capabilities or other extended attributes"] += 1
    return xattrs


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
