"""Warns of files that the node would write where their task cannot see them. Pure."""

import posixpath
from collections.abc import Iterable

from daemon.jobspec.rules.problem import Report
from daemon.model.job import Task
from daemon.model.task_paths import CHROOT_DRIVERS, place_of

_IMAGE_DRIVERS = ("docker", "podman")
#: what the exec driver mounts over the task's directory.
_OF_THE_NODE = (
    *("bin", "sbin", "lib", "lib32", "lib64", "libx32", "usr", "opt", "dev", "proc", "sys"),
    *(f"etc/{name}" for name in ("group", "hostname", "hosts", "localtime", "passwd", "resolv.conf")),
    *("etc/ssl/private", "etc/pki/tls/private"),
)
_DIRECTORIES = {
    "${NOMAD_TASK_DIR}": "/local",
    "${NOMAD_SECRETS_DIR}": "/secrets",
    "${NOMAD_ALLOC_DIR}": "/alloc",
}


def place_in_allocation(task: Task, path: str) -> str:
    """The path of a task's file from the allocation's directory."""
    return place_of(task.name, path, is_chroot=task.driver in CHROOT_DRIVERS)


def warn_if_hidden(task: Task, path: str, key: str, report: Report) -> None:
    """Warn if the task will not find the file or folder that the node writes to this path."""
    if task.driver not in (*CHROOT_DRIVERS, *_IMAGE_DRIVERS):
        return
    for variable, directory in _DIRECTORIES.items():
        path = path.replace(variable, directory)
    owner, _, rest = place_in_allocation(task, path).partition("/")
    top_folder = rest.partition("/")[0]
    if owner not in (task.name, "alloc") or "${" in top_folder or _is_template_source(task, owner, rest):
        return
    path_in_task = f"alloc/{rest}" if owner == "alloc" else rest
    volumes = [posixpath.normpath(each.destination.strip("/")) for each in task.volume_mounts]
    advice = f'{key} = "local/{posixpath.basename(path_in_task)}"'
    is_in_every_container = owner == "alloc" or top_folder in ("", "local", "secrets")
    if volume := _covering_mount(path_in_task, volumes):
        report.warn(key, f"the volume mounted at /{volume} hides this file from the task", advice)
    elif task.driver in CHROOT_DRIVERS:
        if directory := _covering_mount(path_in_task, _OF_THE_NODE):
            report.warn(
                key, f"the node's /{directory}, which is mounted into the task, hides this file", advice
            )
    elif not is_in_every_container and top_folder not in str(task.config):
        message = (
            "a container sees only local, secrets and the shared alloc directory, and no mount in "
            "config includes this file"
        )
        report.warn(key, message, advice)


def _covering_mount(path: str, mounts: Iterable[str]) -> str:
    """The mount point at or above a path; "" if there is none."""
    return next((each for each in mounts if f"{path}/".startswith(f"{each}/")), "")


def _is_template_source(task: Task, owner: str, rest: str) -> bool:
    """The node reads such a file itself, so the task need not see it."""
    sources = (place_in_allocation(task, each.source) for each in task.templates if each.source)
    return any(_covering_mount(source, [f"{owner}/{rest}"]) for source in sources)
