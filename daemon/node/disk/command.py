"""Makes the command of a task executable if it is a file in the allocation's directory. Blocking; run in a thread.

Theory: a download has no mode, and templates are 0644 unless they say otherwise. Job files run such files all the same,
because Nomad lets them. Only the allocation's own files are changed: none behind a link, with a second name, or in a
volume.
"""

import os
import stat
from contextlib import suppress

from daemon.model.errors import InvalidInput
from daemon.node.disk.layout import AllocLayout
from daemon.node.templates.files import parts_of
from plugins.driver import Capabilities
from plugins.folder import Folder
from plugins.mounts import mount_of


def make_executable(layout: AllocLayout, task: str, command: object, capabilities: Capabilities) -> None:
    """Whoever may read the command may run it. If that fails, the driver says what is wrong with the command."""
    if not isinstance(command, str) or capabilities.fs_isolation == "image":
        return
    is_absolute = command.startswith("/")
    if is_absolute and capabilities.fs_isolation == "none" and not command.startswith(f"{layout.root}/"):
        return
    # in the order in which drivers look for it
    for path in (command,) if is_absolute else (f"local/{command}", command):
        with suppress(OSError, InvalidInput):
            _add_bits(layout, parts_of(layout, task, path))
            return


def _add_bits(layout: AllocLayout, parts: tuple[str, ...]) -> None:
    """Raises: OSError when there is no such regular file."""
    with Folder.at(layout.root) as root, root.reach(parts[:-1]) as folder:
        is_own = mount_of(folder) == mount_of(root)
        fd = folder.file(parts[-1])
    try:
        facts = os.fstat(fd)
        mode = stat.S_IMODE(facts.st_mode)
        if is_own and facts.st_nlink == 1 and not mode & 0o111:
            os.fchmod(fd, (mode & 0o666) | (mode & 0o444) >> 2)
    finally:
        os.close(fd)
