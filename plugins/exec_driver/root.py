"""The file system of a task: its directory as root, with the host's system directories inside.

Theory: `view` returns the only table that maps paths inside the task to paths on the host. Mounts are created from it,
and commands are searched with it, so both always agree. System directories are read-only. For /etc, a task sees the
copy that `etc` has made.

Paths inside the task: / is the task directory, so there are /local, /secrets and /tmp. /alloc is the shared directory
of the allocation.
"""

import os
import stat
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from plugins.driver import DriverError, Mount, TaskConfig
from plugins.supervisor.commands import not_executable

#: host directories that programs need. Symbolic links among them (merged /usr) are followed.
SYSTEM_DIRS = ("/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/usr", "/opt")
ETC = "/etc"
#: directories with private keys, which some machines leave readable for everybody.
HIDDEN = ("/etc/ssl/private", "/etc/pki/tls/private")
ALLOC = "/alloc"
_LINKS_MAX = 8


class Piece(NamedTuple):
    """A path inside the task, and the host path that appears there."""

    inside: str
    host: str
    read_only: bool
    propagation: str = "private"
    flags: tuple[str, ...] = ()


def view(task: TaskConfig, shown: Mapping[str, str], etc: Sequence[Piece]) -> list[Piece]:
    """Return the mounts over the task directory, outer ones before inner ones.

    `shown`: host paths and where they appear (`chroot_env`); empty: the default. `etc`: the mounts for /etc.
    Raises: DriverError for an invalid mount.
    """
    wanted = shown or {path: path for path in (*SYSTEM_DIRS, ETC)}
    pieces: list[Piece] = []
    for host, inside in sorted(wanted.items(), key=lambda pair: os.path.normpath(pair[1])):
        host = os.path.normpath(host)
        if host == ETC:
            pieces += etc
        elif os.path.exists(host):
            pieces.append(Piece(os.path.normpath(inside), os.path.realpath(host), True))
    if task.network:
        names = {"hosts": task.network.hosts_file, "resolv.conf": task.network.resolver_file}
        pieces = [piece for piece in pieces if piece.inside not in {f"{ETC}/{name}" for name in names}]
        pieces += [Piece(f"{ETC}/{name}", path, True) for name, path in names.items()]
    pieces.append(Piece(ALLOC, task.alloc_dir, False))
    pieces += [_mounted(mount, "host volume") for mount in task.mounts]
    pieces += [_mounted(mount, "mount of a device") for mount in task.devices.mounts]
    return pieces


def _mounted(mount: Mount, what: str) -> Piece:
    if not os.path.exists(mount.host_path):
        raise DriverError(f"{what}: {mount.host_path!r} does not exist on this node")
    inside = os.path.normpath("/" + mount.task_path.lstrip("/"))
    if inside == "/" or inside.split("/")[1] in ("proc", "sys", "dev"):
        raise DriverError(f"{what}: cannot be mounted at {mount.task_path!r} inside the task")
    return Piece(inside, mount.host_path, mount.read_only, mount.propagation, mount.flags)


def on_host(path: str, pieces: list[Piece], task_dir: str) -> str:
    """Return the host path of a path inside the task. The innermost mount counts."""
    path = os.path.normpath(path)
    for piece in reversed(pieces):
        if path == piece.inside or path.startswith(piece.inside + "/"):
            return os.path.normpath(piece.host + path[len(piece.inside) :])
    return os.path.normpath(task_dir + path)


def find_inside(command: str, search: str, pieces: list[Piece], task_dir: str) -> str:
    """Return the path of a command inside the task. Raises: DriverError that lists the searched directories."""
    if os.path.isabs(command):
        places, candidates = [os.path.dirname(command)], [command]
    else:
        places = ["/local", "/"] + ([] if "/" in command else [place for place in search.split(":") if place])
        candidates = [os.path.join(place, command) for place in places]
    for candidate in candidates:
        if _may_be_program(on_host(candidate, pieces, task_dir)):
            return candidate
    if found := next((path for path in candidates if os.path.isfile(on_host(path, pieces, task_dir))), ""):
        raise not_executable(found)
    raise DriverError(
        f"command not found: looked for an executable {command!r} inside the task in {', '.join(places)}"
    )


def _may_be_program(path: str) -> bool:
    try:
        for _ in range(_LINKS_MAX):
            if not os.path.islink(path):
                break
            target = os.readlink(path)
            if target.startswith("/"):
                return True  # an absolute link is a path inside the task; only the runtime can follow it
            path = os.path.join(os.path.dirname(path), target)
        info = os.stat(path)
    except OSError:
        return False
    return stat.S_ISREG(info.st_mode) and bool(info.st_mode & 0o111)
