"""A directory as a backup target: on which storage it is. All functions block.

Theory: a path says nothing about the storage behind it. Machines may each have a folder of that name, and a share that
is not mounted leaves an empty one. So the leader puts a file with a random name into the directory, and only a machine
that sees this marker writes there.
"""

import os
import secrets
from pathlib import Path

from daemon.model.errors import Conflict
from plugins.mounts import file_systems, is_in_share

_MARKER_TEXT = "encamp writes backups here only while it sees this file.\n"


def mark(directory: str, marker: str) -> str:
    """The path of the directory's marker: this one if it exists, or else a new one. Raises: Conflict."""
    if os.path.exists(marker):
        return marker
    path = Path(directory, f"encamp-marker-{secrets.token_hex(8)}")
    try:
        with path.open("x") as file:
            file.write(_MARKER_TEXT)
            file.flush()
            os.fsync(file.fileno())
    except OSError as error:
        raise Conflict(f"cannot create a file in {directory}: {error.strerror}") from None
    return str(path)


def dies_with_machine(directory: str) -> bool:
    """Whether it is on one of this machine's own disks. Not if it is missing."""
    return os.path.isdir(directory) and not is_in_share(os.path.realpath(directory), file_systems())
