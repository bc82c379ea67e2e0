"""The folder into which a process downloads, and the way of its result into the allocation's directory.

Theory: the process has no privileges, and is not trusted. Before anything moves, the agent looks at the whole result:
only regular files, folders and links that stay inside (unless the job allows others), all of them created by that
process. Then files take their places by renaming, so each is there completely or not at all; a destination that did not
exist appears at once. What is there already stays, unless the artifact has a file of that name. Blocking; run in a
thread.
"""

import errno
import json
import os
import shutil
import stat
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from daemon.fetch.order import OUT
from daemon.folders.links import DEPTH_MAX, leaves
from daemon.model.errors import InvalidInput
from daemon.node.disk.layout import AllocLayout
from plugins import mounts
from plugins.folder import Folder

#: in the task's private directory: the artifacts that it has.
_MARKS = "artifacts"
Path = tuple[str, ...]


@contextmanager
def staging(layout: AllocLayout, task: str, uid: int, gid: int) -> Iterator[Folder]:
    """A new folder that belongs to this user, where no task can reach it. -1: our own user. Raises: OSError."""
    name = f"fetch-{os.urandom(8).hex()}"
    with Folder.at(layout.root) as root, root.reach((task, "private")) as private:
        try:
            with private.make(name, 0o700) as folder:
                if uid >= 0:
                    os.fchown(folder.fd, uid, gid)
                yield folder
        finally:
            with suppress(FileNotFoundError):
                private.remove(name)


def clear(layout: AllocLayout, task: str) -> None:
    """Remove what an agent that was killed has left. Raises: OSError."""
    with Folder.at(layout.root) as root, root.reach((task, "private")) as private:
        for name in private.names():
            if name.startswith("fetch-"):
                private.remove(name)


class Inspection:
    """Looks at a result, and gives it to its owner."""

    def __init__(self, made_by: int, owner: tuple[int, int], reserved: Sequence[str] = ()) -> None:
        """`reserved`: names at the top that the result may not have, and that its links may not lead to."""
        self._made_by = made_by
        self._owner = owner
        self._reserved = reserved
        self._links: dict[Path, str] = {}
        #: files that have several names, and were looked at by one of them.
        self._seen: set[tuple[int, int]] = set()

    def settle(self, folder: Folder, *, external_links: bool = False) -> None:
        """Raises: InvalidInput when the result contains what no artifact may, OSError."""
        self._entry(folder, OUT, ())
        if external_links:
            return
        ways = self._links | {(name,): "/" for name in self._reserved}
        for path, target in self._links.items():
            if leaves(path[:-1], target, ways):
                advice = "external_links = true in options allows such links"
                raise InvalidInput(
                    f"its link {'/'.join(path)} points outside the artifact, to {target}; {advice}"
                )

    def _entry(self, folder: Folder, name: str, path: Path) -> None:
        facts, shown = folder.look(name), "/".join(path)
        if shown in self._reserved:
            raise InvalidInput(
                f'it contains "{shown}", a name that the agent reserves in that directory; choose another destination'
            )
        if facts.st_nlink > 1 and stat.S_ISREG(facts.st_mode):
            if (facts.st_dev, facts.st_ino) in self._seen:
                return
            self._seen.add((facts.st_dev, facts.st_ino))
        if facts.st_uid != self._made_by:
            # a second name for a file of somebody else
            raise InvalidInput(f"its file {shown} belongs to another user")
        if len(path) > DEPTH_MAX:
            raise InvalidInput(f"it has more than {DEPTH_MAX} levels of directories")
        if stat.S_ISLNK(facts.st_mode):
            if not path:
                raise InvalidInput("it is a symbolic link, not a file or a directory")
            self._links[path] = os.readlink(name, dir_fd=folder.fd)
        elif stat.S_ISDIR(facts.st_mode):
            with folder.folder(name) as inner:
                for each in inner.names():
                    self._entry(inner, each, (*path, each))
                os.fchmod(inner.fd, stat.S_IMODE(facts.st_mode) & 0o777 if path else 0o755)
        elif stat.S_ISREG(facts.st_mode):
            if facts.st_mode & 0o7000:
                # git and our archives set none of these bits, so nobody else should
                raise InvalidInput(f"its file {shown} has the setuid, setgid or sticky bit")
        else:
            raise InvalidInput(f"its file {shown} is a device or a pipe")
        if self._owner != (facts.st_uid, facts.st_gid):
            os.chown(name, *self._owner, dir_fd=folder.fd, follow_symlinks=False)


def put(folder: Folder, layout: AllocLayout, parts: Sequence[str]) -> None:
    """Move the result to its place. `parts`: names from the allocation's directory. Raises: InvalidInput, OSError."""
    with Folder.at(layout.root) as root, root.reach(parts[:-1], make=0o755) as parent:
        _merge(folder, OUT, parent, parts[-1])


def _merge(source: Folder, name: str, target: Folder, new: str) -> None:
    is_folder = stat.S_ISDIR(source.look(name).st_mode)
    try:
        was_folder = stat.S_ISDIR(target.look(new).st_mode)
    except FileNotFoundError:
        _move(source, name, target, new)
        return
    if is_folder and was_folder:
        with source.folder(name) as inner, target.folder(new) as there:
            for each in inner.names():
                _merge(inner, each, there, each)
    elif is_folder or was_folder:
        kinds = ("a file", "a folder") if is_folder else ("a folder", "a file")
        raise InvalidInput(f"{new} is {kinds[0]} at the destination, and {kinds[1]} in the artifact")
    else:
        _move(source, name, target, new)


def _move(source: Folder, name: str, target: Folder, new: str) -> None:
    try:
        os.rename(name, new, src_dir_fd=source.fd, dst_dir_fd=target.fd)
        return
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
    # the secrets of a task are in memory, which is another file system
    fresh = f".new-{os.urandom(8).hex()}"
    try:
        _copy(source, name, target, fresh)
        os.rename(fresh, new, src_dir_fd=target.fd, dst_dir_fd=target.fd)
    except BaseException:
        with suppress(FileNotFoundError):
            target.remove(fresh)
        raise


def _copy(source: Folder, name: str, target: Folder, new: str) -> None:
    facts = source.look(name)
    if stat.S_ISLNK(facts.st_mode):
        os.symlink(os.readlink(name, dir_fd=source.fd), new, dir_fd=target.fd)
    elif stat.S_ISDIR(facts.st_mode):
        with source.folder(name) as inner, target.make(new, stat.S_IMODE(facts.st_mode)) as there:
            for each in inner.names():
                _copy(inner, each, there, each)
    else:
        mode = stat.S_IMODE(facts.st_mode)
        with open(source.file(name), "rb") as old, open(target.create(new, mode), "wb") as file:
            shutil.copyfileobj(old, file, 1 << 20)  # path: these are open files
    if (facts.st_uid, facts.st_gid) != (os.geteuid(), os.getegid()):
        os.chown(new, facts.st_uid, facts.st_gid, dir_fd=target.fd, follow_symlinks=False)


def read_marks(layout: AllocLayout, task: str) -> set[str]:
    """Marks of the artifacts that the task has."""
    try:
        with Folder.at(layout.root) as root, root.reach((task, "private")) as private:
            with open(private.file(_MARKS), "rb") as file:
                return set(json.load(file))
    except OSError, ValueError, TypeError:
        return set()


def write_marks(layout: AllocLayout, task: str, marks: set[str]) -> None:
    """Store the marks durably, after the files that they stand for. Raises: OSError.

    After a power loss, a missing mark would repeat the download over what the task has written since.
    """
    with Folder.at(layout.root) as root, root.reach((task, "private")) as private:
        mounts.sync(private)
        private.write(_MARKS, json.dumps(sorted(marks)).encode(), 0o600)
        mounts.sync(private)
