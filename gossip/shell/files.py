"""The two files of a member: its snapshot and its keyring. All functions block; call them from a thread.

Theory: to replace a file, a new one is written, synced and renamed over the old one, and the folder is synced. So a
crash at any moment leaves either the old or the new file complete. Only one write runs at a time, because a call that
was given up goes on in its thread.
"""

import os
import threading
from collections.abc import Sequence
from pathlib import Path

from gossip.errors import KeyringError
from gossip.wire.keyring import keys_from_json, keys_to_json

_writing = threading.Lock()


def replace_file(path: str, data: bytes, *, mode: int = 0o600) -> None:
    """Replace a file safely. Raises: OSError."""
    with _writing:
        _replace(Path(path), data, mode)


def _replace(target: Path, data: bytes, mode: int) -> None:
    temporary = target.with_name(target.name + ".new")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode)
    with os.fdopen(descriptor, "wb") as file:
        os.fchmod(file.fileno(), mode)
        file.write(data)
        file.flush()
        os.fsync(file.fileno())
    temporary.replace(target)
    folder = os.open(target.parent, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


def read_lines(path: str) -> list[str]:
    """The lines of a snapshot; empty if there is no file. Raises: OSError."""
    try:
        return Path(path).read_text(errors="replace").splitlines()
    except FileNotFoundError:
        return []


def append_lines(path: str, lines: Sequence[str], *, sync: bool) -> int:
    """Append lines, and return the size of the file. Raises: OSError."""
    with _writing:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        with os.fdopen(descriptor, "ab") as file:
            file.write("".join(line + "\n" for line in lines).encode())
            file.flush()
            if sync:
                os.fsync(file.fileno())
            return file.tell()


def write_lines(path: str, lines: Sequence[str]) -> int:
    """Replace a snapshot with a compact one, and return its size. Raises: OSError."""
    data = "".join(line + "\n" for line in lines).encode()
    replace_file(path, data)
    return len(data)


def read_keys(path: str, lasting: tuple[bytes, ...] = ()) -> tuple[bytes, ...]:
    """The keys from a keyring file; empty if there is no file. Raises: OSError, KeyringError (with the path)."""
    try:
        data = Path(path).read_bytes()
    except FileNotFoundError:
        return ()
    try:
        return keys_from_json(data, lasting)
    except KeyringError as error:
        raise KeyringError(f"keyring file {path}: {error}") from error


def write_keys(path: str, keys: tuple[bytes, ...], lasting: tuple[bytes, ...] = ()) -> None:
    """Store the keys in a file that only its owner can read. Raises: OSError."""
    replace_file(path, keys_to_json(keys, lasting))
