"""Creates directories and files that only their owner can read: they contain environments and payloads of jobs."""

import os
import stat
from contextlib import suppress
from pathlib import Path

lazy import msgspec


def private_directory(path: Path, *, passable: bool = False) -> None:
    """Create a directory that only its owner may enter, or remove the rights of other users from an existing one.

    `passable`: other users keep the right to pass through, if they have it. Directories that everybody shares by
    design, such as /tmp, do not change.
    Raises: OSError; PermissionError when other users may read the directory and it does not belong to us.
    """
    path.mkdir(mode=0o700, parents=True, exist_ok=True)
    mode = stat.S_IMODE(path.stat().st_mode)
    wanted = mode & ~(0o066 if passable else 0o077)
    if mode == wanted or mode & stat.S_ISVTX:
        return
    try:
        path.chmod(wanted)
    except PermissionError as error:
        raise PermissionError(
            error.errno,
            f"other users may read this directory (mode {mode:o}), and it belongs to uid "
            f"{path.stat().st_uid}; make the agent's user its owner, or choose another directory",
            str(path),
        ) from error


def private_database(path: Path) -> None:
    """Make an SQLite file and its companion files readable only by the owner. Call it before SQLite opens the file.

    SQLite gives its companion files the mode of the database. So the database is created here, as an empty file, if it
    is missing.
    Raises: OSError.
    """
    with suppress(FileExistsError):
        os.close(os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))
    for ending in ("", "-wal", "-shm", "-journal"):
        file = path.with_name(path.name + ending)
        if file.exists() and file.stat().st_mode & 0o077:
            file.chmod(0o600)


def replace_private_file(path: Path, content: bytes, *, sync: bool = False) -> None:
    """Write a file atomically; it must have one writer. `sync`: a power cut cannot undo it. Raises: OSError."""
    temporary = path.with_name(f"{path.name}.new")
    with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600), "wb") as file:
        file.write(content)
        if sync:
            file.flush()
            os.fsync(file.fileno())
    temporary.replace(path)
    if sync:
        directory = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)


def stored_json[T](path: Path, kind: type[T]) -> T | None:
    """The value in a file that its reader can do without; None if the file is missing or damaged. Blocking."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=kind)
    except OSError, ValueError:
        return None
