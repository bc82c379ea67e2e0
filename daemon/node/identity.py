"""The node's identity (id and secret) in the state directory, and the lock that allows only one agent to use it.

Theory: servers recognise a node by its secret. Only the owner of the file can read it. If the file is lost, the machine
becomes a new node.
"""

import fcntl
import json
import os
import secrets
import uuid
from pathlib import Path

import msgspec

from daemon.model.errors import Unavailable
from plugins.private import replace_private_file


class Identity(msgspec.Struct, frozen=True, kw_only=True):
    """Id and secret of a node."""

    node_id: str
    secret_id: str


def load_identity(directory: Path) -> Identity:
    """Read the identity, or create a new one. Blocking.

    Raises: Unavailable when the file cannot be read. It is never replaced silently.
    """
    path = directory / "identity.json"
    try:
        found = msgspec.json.decode(path.read_bytes(), type=Identity)
        uuid.UUID(found.node_id)
        return found
    except FileNotFoundError:
        pass
    except (OSError, ValueError, msgspec.DecodeError) as error:
        raise Unavailable(
            f"the node's identity {path} cannot be read: {error}; move the file away to register as a new node",
            path=str(path),
        ) from error
    fresh = Identity(node_id=str(uuid.uuid4()), secret_id=str(uuid.UUID(bytes=secrets.token_bytes(16))))
    replace_private_file(path, json.dumps(msgspec.to_builtins(fresh)).encode(), sync=True)
    return fresh


class DirectoryLock:
    """A lock that an agent holds while it uses a state directory. The kernel releases it when the process ends."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / "lock"
        self._fd = -1

    def take(self) -> None:
        """Acquire the lock. Raises Unavailable when another agent holds it."""
        fd = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            os.close(fd)
            raise Unavailable(
                f"another agent uses {self._path.parent}; stop it, or give this one its own data_dir",
                path=str(self._path),
            ) from error
        self._fd = fd

    def release(self) -> None:
        """Release the lock. Idempotent."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1


def boot_id() -> str:
    """An id that changes with every boot of the machine; "" when the kernel does not provide it."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return ""


def rebooted(directory: Path) -> bool:
    """Whether the machine was rebooted since the last call. Stores the boot id for the next call."""
    path, now = directory / "boot_id", boot_id()
    try:
        before = path.read_text().strip()
    except OSError:
        before = ""
    if before != now:
        # in place, which also works on a full disk, and without truncation, which a power loss could leave behind
        with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            print(now, file=file, flush=True)
            file.truncate()
            os.fsync(file)
    return bool(before) and bool(now) and before != now
