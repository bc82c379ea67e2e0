"""Opens paths inside an allocation's directory for users, and never anything outside of it.

Theory: a task may create symbolic links in its directory. So every access uses `plugins.folder`, and a path with `..`
is refused before anything is opened. Lists show links, but no access follows them. The directories `secrets` and
`private` of a task cannot be opened at all.
Blocking; run in a thread.
"""

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from daemon.api.alloc_files import FileInfo
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.node.disk.layout import HIDDEN
from plugins.folder import Folder


def parts_of(path: str) -> list[str]:
    """The parts of a path below the allocation's root. Raises InvalidInput, PermissionDenied."""
    if "\0" in path:
        raise InvalidInput("a path cannot contain NUL", path=path)
    parts = [part for part in path.split("/") if part not in ("", ".")]
    if ".." in parts:
        raise InvalidInput(f"path {path!r} points outside the allocation's directory", path=path)
    if len(parts) > 1 and parts[0] != "alloc" and parts[1] in HIDDEN:
        raise PermissionDenied(f"the {parts[1]} directory of a task cannot be read from outside", path=path)
    return parts


def open_file(root: Path, path: str) -> int:
    """A file descriptor of a regular file. Raises NotFound, InvalidInput, PermissionDenied."""
    parts = parts_of(path)
    if not parts:
        raise InvalidInput(f"{path!r} is a directory, not a file", path=path)
    with _opened(root, parts[:-1], path) as parent:
        return parent.file(parts[-1])


def list_directory(root: Path, path: str) -> list[FileInfo]:
    """The entries of a directory, sorted by name. For a file, only that file. Raises NotFound, InvalidInput,
    PermissionDenied."""
    info = stat_path(root, path)
    if not info.is_dir:
        return [info]
    with _opened(root, parts_of(path), path) as folder:
        found = []
        for name in sorted(folder.names()):
            try:
                found.append(_info(name, folder.look(name)))
            except FileNotFoundError:
                continue  # removed in the meantime
        return found


def stat_path(root: Path, path: str) -> FileInfo:
    """One entry. Raises NotFound, InvalidInput, PermissionDenied."""
    parts = parts_of(path)
    with _opened(root, parts[:-1], path) as parent:
        return _info(parts[-1], parent.look(parts[-1])) if parts else _info("/", os.fstat(parent.fd))


@contextmanager
def _opened(root: Path, parts: list[str], path: str) -> Iterator[Folder]:
    """The open directory at `parts`. Errors inside the block become messages about `path`."""
    try:
        top = Folder.at(root)
    except FileNotFoundError:
        raise NotFound("the allocation's directory is not there (any more)", path=path) from None
    try:
        with top, top.reach(parts) as folder:
            yield folder
    except FileNotFoundError:
        raise NotFound(f"no file {path!r} in the allocation's directory", path=path) from None
    except OSError as error:
        raise InvalidInput(
            f"cannot open {path!r}: {error.strerror} (only directories and regular files can be read, and symbolic "
            "links are not followed)",
            path=path,
        ) from error


def _info(name: str, facts: os.stat_result) -> FileInfo:
    return FileInfo(
        name=name,
        is_dir=stat.S_ISDIR(facts.st_mode),
        size=facts.st_size,
        file_mode=stat.filemode(facts.st_mode),
        mod_time_ns=facts.st_mtime_ns,
    )
