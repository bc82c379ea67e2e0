"""Gives a task whose job writes files below `etc` an /etc of its own. Blocking.

Theory: the node's copy of /etc is shared and read-only, so nothing can be added to it. Instead, what the task's `etc`
lacks is copied into it, and that directory is mounted read-only. A file that a template replaces later appears at
once, which a mount of the single file or an overlay would not ensure. The directory may contain links from an artifact
or an earlier attempt, so all access goes through `Folder`.
"""

from __future__ import annotations

import os
import stat
from pathlib import Path

from plugins.exec_driver.root import ETC, Piece
from plugins.folder import Folder

_NAME = ETC.lstrip("/")


def with_own_files(pieces: list[Piece], task_dir: str) -> list[Piece]:
    """The mounts for /etc, changed to show the task's own files too if it has any. Raises: OSError."""
    task = Path(task_dir)
    try:
        with Folder.at(task.parent) as root:
            own = root.reach((task.name, _NAME))
    except (FileNotFoundError, NotADirectoryError):
        return pieces
    with own:
        # the runtime creates an empty one as the mount point
        if not own.names():
            return pieces
        with Folder.at(next(piece.host for piece in pieces if piece.inside == ETC)) as public:
            _complete(own, public)
    return [piece._replace(host=str(task / _NAME)) if piece.inside == ETC else piece for piece in pieces]


def _complete(own: Folder, public: Folder) -> None:
    """Copy what is missing. Each file appears complete or not at all, so this can be repeated after a crash."""
    present = set(own.names())
    for name in public.names():
        mode = public.look(name).st_mode
        if stat.S_ISDIR(mode):
            if name not in present or stat.S_ISDIR(own.look(name).st_mode):
                with public.folder(name) as source, own.make(name, 0o755) as target:
                    _complete(target, source)
        elif name in present:
            continue
        elif stat.S_ISLNK(mode):
            os.symlink(os.readlink(name, dir_fd=public.fd), name, dir_fd=own.fd)
        else:
            with open(public.file(name), "rb") as file:
                own.write(name, file.read(), stat.S_IMODE(mode))
