"""Puts restored files at the paths of a registered directory, and its previous files into a copy. Blocking.

Theory: the restored files wait in a folder of the copy, on the directory's file system, so the swap only renames. Its
journal is written first, and says which entries exist on either side. From that and the present places of the entries
follows what is left to do, so the swap and its undoing can be repeated after a power loss. The journal is not on the
volume's disk, because that may be missing at the next boot. It stays until the servers have said how the restore ended.
"""

import os
import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path, PurePosixPath

from daemon.model.base import Wire, decode, encode
from daemon.model.errors import Conflict
from daemon.model.storage.directories import INNER_DISK_ADVICE, is_inner_copy
from daemon.node.volumes import files
from daemon.node.volumes.files import Names
from plugins import mounts
from plugins.folder import Folder

_COMPOSE_FILE = re.compile(r"(docker-)?compose(\..+)?\.ya?ml")
#: what else describes a project, and must still match its Compose file.
_SOURCE = re.compile(r"\.git|\.env\..+|.*\.env")


class Entry(Wire, frozen=True, kw_only=True):
    """A file or a folder that is swapped whole."""

    path: Names
    was_present: bool
    is_restored: bool


class Journal(Wire, frozen=True, kw_only=True):
    """One swap. `directory` is the volume's, and `copy` has the restored files."""

    operation_id: str
    directory: str
    copy: str
    entries: tuple[Entry, ...]
    #: the directory was empty, so it gets the owner and the mode of the snapshot's.
    was_empty: bool = False
    warnings: tuple[str, ...] = ()


def plan(
    operation_id: str, directory: str, copy: str, written: Collection[str], *, is_project: bool
) -> Journal:
    """Decide what to swap, and create the directory if it is gone.

    `written`: the subpaths that services write; "": all. `is_project`: the directory is the folder of a Compose
    project. Raises: Conflict, OSError.
    """
    with Folder.at(os.path.dirname(directory)) as above:
        above.make(os.path.basename(directory), 0o755).close()
    with _opened(directory, copy) as (live, _, restored):
        present = _names(live)
        if not present or "" in written:
            names = present | _names(restored)
            if is_project:
                names -= {
                    name for name in present if _SOURCE.fullmatch(name) or _COMPOSE_FILE.fullmatch(name)
                }
            paths: list[Names] = [(os.fsencode(name),) for name in sorted(names)]
            lacking = (path for path in sorted(written) if path and not _may_exist(restored, path))
            warnings = [f"the snapshot has no {path}, which a service mounts" for path in lacking]
        else:
            paths, warnings = _written_paths(directory, restored, written)
        _require_no_mounts(directory, paths)
        entries = (
            Entry(path=path, was_present=_exists(live, path), is_restored=_exists(restored, path))
            for path in paths
        )
        return Journal(
            operation_id=operation_id,
            directory=directory,
            copy=copy,
            entries=tuple(entries),
            was_empty=not present,
            warnings=tuple(warnings),
        )


def _written_paths(
    directory: str, restored: Folder, written: Collection[str]
) -> tuple[list[Names], list[str]]:
    """The paths to swap, and a warning for each that stays. Raises: Conflict.

    One that the snapshot lacks was added or renamed since. Its files may be the only ones, so they stay in use.
    """
    mounted = [path for path in _outermost(written) if not _COMPOSE_FILE.fullmatch(path)]
    if not mounted:
        return [], [f"no service writes to {directory}, so its files stay; -path fetches single ones"]
    linked = [path for path in mounted if _leads_out(directory, path)]
    lacking = [path for path in mounted if path not in linked and not _may_exist(restored, path)]
    swapped = [path for path in mounted if path not in (*linked, *lacking)]
    if lacking and not swapped:
        raise Conflict(
            f"the snapshot has nothing that the services write in {directory}: it lacks {', '.join(lacking)}. If that "
            "had another name, -path fetches it. If it is new, leave this volume out with -exclude"
        )
    warnings = [f"{path} is a link that leaves the volume, and stays as it is" for path in linked]
    warnings += [f"the snapshot has no {path}, which stays as it is" for path in lacking]
    return list(map(_split, swapped)), warnings


def _split(subpath: str) -> Names:
    return tuple(os.fsencode(subpath).split(b"/"))


def _may_exist(restored: Folder, subpath: str) -> bool:
    """Also true if the path passes through a link, which is not followed."""
    try:
        return _exists(restored, _split(subpath))
    except NotADirectoryError:
        return True


def _names(folder: Folder) -> set[str]:
    return {name for name in folder.names() if name != files.LOST_AND_FOUND and not is_inner_copy(name)}


def _outermost(subpaths: Collection[str]) -> list[str]:
    paths = set(map(PurePosixPath, subpaths))
    return sorted(str(path) for path in paths if paths.isdisjoint(path.parents))


def _leads_out(directory: str, subpath: str) -> bool:
    """Raises Conflict for a link that stays inside: the data behind it would not be restored."""
    path = f"{directory}/{subpath}"
    real = os.path.realpath(path)
    if real != path and Path(real).is_relative_to(directory):
        raise Conflict(f"{path} passes through a link, which a restore does not follow; mount {real} instead")
    return real != path


def _require_no_mounts(directory: str, paths: Collection[Names]) -> None:
    for mount in mounts.mounts_below(Path(directory)):
        inner = tuple(map(os.fsencode, mount.relative_to(directory).parts))
        if inner and any(inner[: len(path)] == path[: len(inner)] for path in paths):
            raise Conflict(
                f"a restore cannot write to the disk that is mounted at {mount}; {INNER_DISK_ADVICE}"
            )


def _exists(root: Folder, path: Names) -> bool:
    """Raises OSError if the path passes through a link or a file."""
    try:
        with files.parent_of(root, path) as (parent, name):
            parent.look(name)
    except FileNotFoundError:
        return False
    return True


@contextmanager
def _opened(directory: str, copy: str) -> Iterator[tuple[Folder, Folder, Folder]]:
    """The volume's directory, the place for its previous files, and the restored files."""
    with ExitStack() as stack:
        above = stack.enter_context(Folder.at(os.path.dirname(directory)))
        live = stack.enter_context(above.folder(os.path.basename(directory)))
        previous = stack.enter_context(files.open_root(copy))
        wrapper = stack.enter_context(previous.folder(files.RESTORING))
        yield live, previous, stack.enter_context(wrapper.folder(files.snapshot_root(wrapper)))


def _move(path: Names, source: Folder, target: Folder) -> None:
    with (
        files.parent_of(source, path) as (old_parent, name),
        files.parent_of(target, path, make=0o755) as (new_parent, _),
    ):
        files.move(old_parent, new_parent, name)


def perform(journal: Journal, file: Path) -> None:
    """Write the journal, and do what is left of its swap. Raises: OSError."""
    with _opened(journal.directory, journal.copy) as (live, previous, restored):
        mounts.sync(restored)
        with Folder.at(file.parent) as folder:
            folder.write(file.name, encode(journal), 0o600, sync=True)
        for entry in journal.entries:
            if entry.was_present and not _exists(previous, entry.path):
                _move(entry.path, live, previous)
        # the disk must never have the second half without the first
        mounts.sync(live)
        for entry in journal.entries:
            if entry.is_restored and _exists(restored, entry.path):
                _move(entry.path, restored, live)
        if journal.was_empty:
            files.set_metadata(live, ".", files.describe(restored, ".", ()))
        mounts.sync(live)


def read(file: Path) -> Journal | None:
    """Raises: OSError, InvalidInput."""
    try:
        return decode(file.read_bytes(), Journal)
    except FileNotFoundError:
        return None


def undo(journal: Journal, file: Path) -> None:
    """Put the previous files back, and remove the journal. Raises: OSError."""
    with _opened(journal.directory, journal.copy) as (live, previous, restored):
        for entry in journal.entries:
            has_left = not entry.was_present or _exists(previous, entry.path)
            has_arrived = entry.is_restored and not _exists(restored, entry.path)
            if has_left and has_arrived and _exists(live, entry.path):
                _move(entry.path, live, restored)
        mounts.sync(live)
        for entry in journal.entries:
            if entry.was_present and _exists(previous, entry.path):
                _move(entry.path, previous, live)
        mounts.sync(live)
    _remove(file)


def finish(journal: Journal, file: Path) -> None:
    """Leave only the previous files in the copy, and remove the journal. Raises: OSError."""
    with files.open_root(journal.copy) as previous:
        if files.RESTORING in previous.names():
            previous.remove(files.RESTORING)
    _remove(file)


def _remove(file: Path) -> None:
    file.unlink()
    with Folder.at(file.parent) as folder:
        os.fsync(folder.fd)


def is_needed(copy: str, journal_files: Iterable[Path]) -> bool:
    """Whether a swap may have to get files back from this copy. Raises: as `read`."""
    journals = map(read, journal_files)
    return any(journal is not None and journal.copy == copy for journal in journals)
