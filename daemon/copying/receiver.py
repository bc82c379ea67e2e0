"""Writes a stream to its destination.

Theory: only the user's words decide where the copy begins, and only the links in them are followed. From there on,
each folder is opened through its parent's descriptor, and never through a link. A file gets its name when it is
complete.
"""

import errno
import os
import stat
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress

from daemon.copying.records import DEPTH_MAX, CopyError, Enter, File, Leave, Link, Omitted, Reader
from daemon.copying.side import FOLDER_FLAGS, Side, closing_fd, explained, shown


def name_of(source: str) -> str:
    """What a source is called in an existing folder; "" if only its contents are meant, as with `folder/.`."""
    name = os.path.basename(source.rstrip("/"))
    return "" if name in (".", "..") else name


def receive(chunks: Iterable[bytes], destination: bytes, name: bytes, side: Side) -> None:
    """`name`: from `name_of`. Raises: CopyError."""
    reader = Reader(chunks)
    top = reader.record()
    if not isinstance(top, File | Enter):
        raise CopyError("the other side has sent neither a file nor a folder")
    with explained("write", destination):
        if os.path.isdir(os.path.realpath(destination)):
            parent_path = destination
            name = _checked(name) if name else b"."
        elif isinstance(top, File) and destination.endswith(b"/"):
            raise CopyError(f"cannot write to {shown(destination)}: there is no such folder")
        elif os.path.islink(destination):
            # /dev/stdout is one
            raise CopyError(f"cannot write to {shown(destination)}: it is a link; name a file or a folder")
        else:
            parent_path, name = os.path.split(destination.rstrip(b"/"))
        parent = side.open_folder(os.path.realpath(parent_path or b".", strict=True))
    with closing_fd(parent):
        path = os.path.normpath(os.path.join(parent_path, name))
        _Receiver(reader, side).write(top, parent, name, path, 0)


def _checked(name: bytes) -> bytes:
    if name in (b"", b".", b"..") or b"/" in name or b"\0" in name:
        raise CopyError(f"the other side has sent the name {shown(name)!r}, which no file can have")
    return name


class _Receiver:
    def __init__(self, reader: Reader, side: Side) -> None:
        self._reader = reader
        self._side = side

    def write(self, record: File | Enter | Link, folder: int, name: bytes, path: bytes, depth: int) -> None:
        with explained("write", path):
            if self._side.is_off_limits(os.fstat(folder)):
                raise CopyError(f"cannot write {shown(path)}: it is in a file system of the kernel")
            if isinstance(record, Enter):
                self._folder(record, folder, name, path, depth)
            elif isinstance(record, File):
                self._file(record, folder, name)
            else:
                _link(record, folder, name)

    def _folder(self, record: Enter, parent: int, name: bytes, path: bytes, depth: int) -> None:
        if depth >= DEPTH_MAX:
            raise CopyError(f"{shown(path)} is more than {DEPTH_MAX} folders deep")
        existing = _look(parent, name)
        if existing is None:
            os.mkdir(name, record.mode | stat.S_IRWXU, dir_fd=parent)
        elif not stat.S_ISDIR(existing.st_mode):
            raise OSError(errno.ENOTDIR, "a folder cannot replace a file or a link")
        with closing_fd(os.open(name, FOLDER_FLAGS, dir_fd=parent)) as folder:
            while not isinstance(inner := self._reader.record(), Leave):
                inner_path = os.path.join(path, _checked(inner.name))
                if isinstance(inner, Omitted):
                    self._side.on_omitted(inner_path, inner)
                else:
                    self.write(inner, folder, inner.name, inner_path, depth + 1)
            if existing is None:
                os.utime(folder, ns=(record.modified_ns, record.modified_ns))
                if lent := stat.S_IRWXU & ~record.mode:
                    os.fchmod(folder, stat.S_IMODE(os.fstat(folder).st_mode) & ~lent)

    def _file(self, record: File, folder: int, name: bytes) -> None:
        replaced = _replaceable(folder, name)
        with _temporary(folder, name) as temporary, ExitStack() as opened:
            mode = record.mode if replaced is None else 0o600
            fd = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode, dir_fd=folder)
            opened.enter_context(closing_fd(fd))
            self._side.on_file(record.size)
            for piece in self._reader.contents(record.size):
                written = 0
                while written < len(piece):
                    written += os.write(fd, piece[written:])
                self._side.on_bytes(written)
            os.utime(fd, ns=(record.modified_ns, record.modified_ns))
            if replaced is not None:
                # as with cp, the program that has used the old file can use the new one
                os.fchmod(fd, replaced.st_mode & 0o777)
                with suppress(OSError):
                    os.fchown(fd, replaced.st_uid, replaced.st_gid)
                # or a power loss could take the old contents and the new
                os.fsync(fd)


def _link(record: Link, folder: int, name: bytes) -> None:
    if b"\0" in record.target:
        raise OSError(errno.EINVAL, "the target of the link is not valid")
    _replaceable(folder, name)
    with _temporary(folder, name) as temporary:
        os.symlink(record.target, temporary, dir_fd=folder)


def _look(folder: int, name: bytes) -> os.stat_result | None:
    try:
        return os.stat(name, dir_fd=folder, follow_symlinks=False)
    except FileNotFoundError:
        return None


def _replaceable(folder: int, name: bytes) -> os.stat_result | None:
    """The regular file that has this name, if any. Raises OSError if what has the name must stay."""
    facts = _look(folder, name)
    if facts is None or stat.S_ISLNK(facts.st_mode):
        return None
    if not stat.S_ISREG(facts.st_mode):
        raise OSError(errno.EEXIST, "it exists, and is not a regular file")
    if facts.st_uid != os.geteuid() and not os.access(name, os.W_OK, dir_fd=folder):
        raise OSError(errno.EACCES, os.strerror(errno.EACCES))
    return facts


@contextmanager
def _temporary(folder: int, name: bytes) -> Iterator[bytes]:
    """A name for a new entry, which gets `name` if all goes well, and is removed otherwise."""
    temporary = b".encamp-cp-" + os.urandom(8).hex().encode()
    try:
        yield temporary
        os.rename(temporary, name, src_dir_fd=folder, dst_dir_fd=folder)
    except BaseException as error:
        with suppress(OSError):
            os.unlink(temporary, dir_fd=folder)
        if isinstance(error, OSError) and error.errno == errno.EBUSY:
            raise OSError(errno.EBUSY, "it is a mounted file, which cannot be replaced") from None
        raise
