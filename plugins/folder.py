"""Safe access to files in directories where tasks may write: through file descriptors, never through paths.

Theory: a task may create a symbolic link, a FIFO or a device node wherever it can write, and may exchange one file for
another at any moment. The kernel resolves a path again in every call, but a file descriptor always refers to the same
file. So directories are opened one by one, without following links. Only regular files are opened; their type is
checked first, through a descriptor that does not open them (O_PATH). To write a file, we create a new one and rename it
over the old one.

`Folder.at` accepts a path. Use it only for places where no task can write in any directory above. Blocking; run in a
thread.
Source: open(2), O_PATH and O_NOFOLLOW; path_resolution(7).
"""

import errno
import os
import stat
from contextlib import contextmanager, suppress
from itertools import count
lazy from collections.abc import Iterable, Iterator

_FOLDER = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_NEW = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC


class Folder:
    """An open directory. Use it in a `with` block, which closes it."""

    __slots__ = ("fd",)

    def __init__(self, fd: int) -> None:
        self.fd = fd

    @classmethod
    def at(cls, path: str | os.PathLike[str]) -> Folder:
        """Open a directory by a path that no task can change any part of. Links that an operator has created are
        followed.

        Raises: OSError.
        """
        return cls(os.open(path, _FOLDER & ~os.O_NOFOLLOW))  # path: the caller vouches for it

    def __enter__(self) -> Folder:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the directory. Idempotent."""
        fd, self.fd = self.fd, -1
        if fd >= 0:
            os.close(fd)

    # -- directories

    def folder(self, name: str) -> Folder:
        """Open a directory in this one. Raises: NotADirectoryError for a link or a file, OSError."""
        try:
            return Folder(os.open(name, _FOLDER, dir_fd=self.fd))
        except PermissionError:
            # it belongs to a container's own user, and we are not root: we cannot read it, but can still refer to it
            return Folder(os.open(name, _FOLDER | os.O_PATH, dir_fd=self.fd))

    def make(self, name: str, mode: int) -> Folder:
        """Open a directory in this one; create it with this mode if it is missing. Raises: OSError as `folder`."""
        try:
            os.mkdir(name, 0o700, dir_fd=self.fd)
        except FileExistsError:
            return self.folder(name)
        made = self.folder(name)
        with _closed_on_error(made.fd):
            facts = os.fstat(made.fd)
            # if it is not ours, another user has created it in the meantime: leave it unchanged
            if facts.st_uid == os.geteuid():
                if facts.st_gid != os.getegid():
                    os.fchown(made.fd, -1, os.getegid())
                os.fchmod(made.fd, mode)
        return made

    def reach(self, parts: Iterable[str], *, make: int | None = None) -> Folder:
        """Open a directory several levels below. `make`: create missing directories with this mode. Raises: OSError."""
        at = Folder(os.dup(self.fd))
        for name in parts:
            with at:
                at = at.folder(name) if make is None else at.make(name, make)
        return at

    def names(self) -> list[str]:
        """Return the names in this directory, unsorted. Raises: PermissionError, OSError."""
        try:
            return os.listdir(self.fd)
        except OSError as error:
            if error.errno != errno.EBADF:
                raise
            raise PermissionError(errno.EACCES, "only its owner may read this directory") from None

    # -- files

    def look(self, name: str) -> os.stat_result:
        """Return the stat result for a name; for a link, that of the link itself. Raises: OSError."""
        return os.stat(name, dir_fd=self.fd, follow_symlinks=False)

    def path_of(self, name: str) -> str:
        """Return a path for a name in this directory. It is short enough for the address of a socket (107 bytes)."""
        return f"{by_descriptor(self.fd)}/{name}"

    @contextmanager
    def handle(self, name: str) -> Iterator[int]:
        """A file descriptor that refers to a file without opening it. Raises: OSError."""
        # no constant of the module, which commands import also on systems without O_PATH
        fd = os.open(name, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=self.fd)
        try:
            yield fd
        finally:
            os.close(fd)

    def file(self, name: str, flags: int = os.O_RDONLY) -> int:
        """Return a file descriptor of an existing regular file. The caller closes it.

        Raises: OSError, with EINVAL for anything but a regular file.
        """
        with self.handle(name) as handle:
            if not stat.S_ISREG(os.fstat(handle).st_mode):
                raise OSError(errno.EINVAL, "not a regular file", name)
            # without O_NONBLOCK, a process that has a lease on the file could block us
            return os.open(by_descriptor(handle), flags | os.O_NONBLOCK | os.O_CLOEXEC)

    def create(self, name: str, mode: int = 0o644) -> int:
        """Return a file descriptor of a new file. The caller closes it. Raises: OSError, also when the name exists."""
        fd = os.open(name, _NEW, 0o600, dir_fd=self.fd)
        with _closed_on_error(fd):
            # tasks must be able to read it, whatever the agent's umask is
            os.fchmod(fd, mode)
        return fd

    def write(
        self,
        name: str,
        data: bytes,
        mode: int = 0o644,
        *,
        owner: tuple[int, int] | None = None,
        sync: bool = False,
    ) -> None:
        """Write a complete new file and put it in place of the old one. Raises: OSError, also when the name is a
        directory. `sync`: it survives a power loss."""
        fresh = f".new-{os.urandom(8).hex()}"
        with open(self.create(fresh, mode), "wb") as file:
            try:
                if owner is not None:
                    os.fchown(file.fileno(), *owner)
                file.write(data)
                file.flush()
                if sync:
                    os.fsync(file.fileno())
                os.rename(fresh, name, src_dir_fd=self.fd, dst_dir_fd=self.fd)
                if sync:
                    os.fsync(self.fd)
            except BaseException:
                with suppress(FileNotFoundError):
                    os.unlink(fresh, dir_fd=self.fd)
                raise

    # -- removal

    def remove(self, name: str) -> None:
        """Remove a file, or a directory with everything below it. Raises: OSError; then it may be called again.

        Nested directories are not emptied recursively: each is first moved up into the top directory. So a tree of any
        depth needs only a few file descriptors. A mounted directory cannot be moved, so it is never entered.
        """
        if _removed(self, name):
            return
        with self.folder(name) as top:
            fresh = (f".gone-{os.urandom(8).hex()}" for _ in count())
            waiting = _lift(top, top, fresh)
            while waiting:
                moved = waiting.pop()
                with top.folder(moved) as inner:
                    waiting += _lift(inner, top, fresh)
                os.rmdir(moved, dir_fd=top.fd)
        os.rmdir(name, dir_fd=self.fd)


@contextmanager
def _closed_on_error(fd: int) -> Iterator[None]:
    try:
        yield
    except BaseException:
        os.close(fd)
        raise


def by_descriptor(fd: int) -> str:
    """Return a path that refers to the same file as the descriptor, for calls that accept only paths."""
    return f"/proc/self/fd/{fd}"


def _removed(parent: Folder, name: str) -> bool:
    """Remove a file, a link or an empty directory. False for a directory that is not empty; we then have the right to
    change it."""
    try:
        os.unlink(name, dir_fd=parent.fd)
        return True
    except IsADirectoryError:
        pass
    try:
        os.rmdir(name, dir_fd=parent.fd)
        return True
    except OSError as error:
        if error.errno != errno.ENOTEMPTY:
            raise
    if os.geteuid() != 0:
        _unlock(parent, name)
    return False


def _lift(parent: Folder, top: Folder, fresh: Iterator[str]) -> list[str]:
    """Remove what can be removed at once, and move the rest up to `top`. Returns the new names."""
    moved = []
    for name in parent.names():
        if not _removed(parent, name):
            moved.append(next(fresh))
            os.rename(name, moved[-1], src_dir_fd=parent.fd, dst_dir_fd=top.fd)
    return moved


def _unlock(parent: Folder, name: str) -> None:
    """Restore our access to a directory that a task has made read-only, such as a cache."""
    with parent.handle(name) as handle:
        os.chmod(by_descriptor(handle), 0o700)
