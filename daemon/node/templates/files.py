"""Reads and writes the files of templates inside an allocation's directory, safely whatever its tasks have put there.

Theory: a path in a job file is one that the task sees. It may begin with a variable such as NOMAD_SECRETS_DIR, which is
a path of the machine for some drivers, and one inside the task's own file system for others. Both lead to the same
place below the allocation's directory, and nothing leads out of it. Blocking; run in a thread.
"""

import hashlib
import json
import os
import posixpath
from collections.abc import Mapping

from daemon.model.errors import InvalidInput
from daemon.model.task_paths import place_of
from daemon.model.template import Template
from daemon.model.text import text_of
from daemon.node.disk.layout import AllocLayout
from plugins.folder import Folder
lazy from daemon.template.constants import bytes_of

#: ids of a user and its group.
Owner = tuple[int, int]

#: the largest template, and the largest file that a template reads.
FILE_BYTES_MAX = 4 * 1024 * 1024
#: file in the task's private directory with the digests of the last render. Changes are detected by it, so a task may
#: edit its own files without being notified, also after a restart of the agent. The files are synced before it,
#: because one that a power loss has emptied could not be told from such an edit.
_DIGESTS = "templates"


def parts_of(layout: AllocLayout, task: str, path: str) -> tuple[str, ...]:
    """A file's path components, relative to the allocation's directory. Raises: InvalidInput, if it is outside."""
    root = f"{layout.root}/"
    if path.startswith(root):
        shown = posixpath.normpath(path.removeprefix(root))
    else:
        shown = place_of(task, path, is_chroot=task in layout.chrooted)
    parts = tuple(shown.split("/"))
    if len(parts) < 2 or parts[0] == ".." or "\0" in path or (parts[0] != "alloc" and parts[1] == "private"):
        raise InvalidInput(f"{path!r} is not inside the directory of the allocation")
    return parts


def read_file(layout: AllocLayout, task: str, path: str) -> str:
    """The text of a file. Raises: InvalidInput, OSError."""
    parts = parts_of(layout, task, path)
    with Folder.at(layout.root) as root, root.reach(parts[:-1]) as folder:
        with open(folder.file(parts[-1]), "rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    if len(data) > FILE_BYTES_MAX:
        raise InvalidInput(f"{path} has more than {FILE_BYTES_MAX >> 20} MiB")
    return text_of(path, data)


def write_file(
    layout: AllocLayout, task: str, path: str, text: str, template: Template, owner: Owner | None
) -> None:
    """Put a complete new file in place of the old one. `owner`: the task's user, if it is known.

    Raises: InvalidInput, OSError.
    """
    parts = parts_of(layout, task, path)
    mine = (os.geteuid(), os.getegid())
    uid, gid = owner or mine
    wanted = (template.uid if template.uid >= 0 else uid, template.gid if template.gid >= 0 else gid)
    is_private = parts[:2] == (task, "secrets") and wanted == owner and template.perms == Template().perms
    mode = 0o600 if is_private else int(template.perms, 8)
    if template.directory:
        if parts[:2] != (task, "local") or len(parts) < 3:
            raise InvalidInput(f"{path!r} is not below the task's local directory")
        with Folder.at(layout.root) as root, root.reach(parts, make=0o755) as folder:
            os.fchown(folder.fd, *wanted)
            os.fchmod(folder.fd, 0o755 if template.perms == Template().perms else mode)
        return
    with Folder.at(layout.root) as root, root.reach(parts[:-1], make=0o755) as folder:
        folder.write(parts[-1], bytes_of(text), mode, owner=wanted if wanted != mine else None, sync=True)


def exists(layout: AllocLayout, task: str, path: str) -> bool:
    """Whether there is a file, of any kind."""
    parts = parts_of(layout, task, path)
    try:
        with Folder.at(layout.root) as root, root.reach(parts[:-1]) as folder:
            folder.look(parts[-1])
    except OSError:
        return False
    return True


def digest(text: str) -> str:
    """Identifies a text without revealing it."""
    return hashlib.sha256(bytes_of(text)).hexdigest()


def read_digests(layout: AllocLayout, task: str) -> dict[str, str]:
    """Destination -> digest of the text that was written there last; {} if unknown."""
    try:
        with Folder.at(layout.root) as root, root.reach((task, "private")) as folder:
            with open(folder.file(_DIGESTS), "rb") as file:
                found = json.load(file)
    except OSError, ValueError:
        return {}
    return found if isinstance(found, dict) else {}


def write_digests(layout: AllocLayout, task: str, digests: Mapping[str, str]) -> None:
    """Store the digests. Raises: OSError."""
    with Folder.at(layout.root) as root, root.reach((task, "private")) as folder:
        folder.write(_DIGESTS, json.dumps(dict(digests)).encode(), 0o600, sync=True)
