"""Where the paths that a job file gives for a task's files lie in the directory of its allocation. Pure."""

import posixpath

#: in the secrets directory of every task.
API_SOCKET = "api.sock"
#: drivers whose root file system is the task's directory, with the shared directory mounted at /alloc.
CHROOT_DRIVERS = ("exec", "java")


def place_of(task: str, path: str, *, is_chroot: bool) -> str:
    """The normalised path from the allocation's directory; it begins with `..` or is `.` if it leaves it."""
    if path.startswith("/alloc/"):
        return posixpath.normpath(path.lstrip("/"))
    place = posixpath.normpath(f"{task}/{path.lstrip('/')}")
    # seen from inside the task, this is the shared directory
    if (is_chroot or path.startswith("/")) and f"{place}/".startswith(f"{task}/alloc/"):
        return place.removeprefix(f"{task}/")
    return place
