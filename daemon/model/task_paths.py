"""Where the paths that a job file gives for a task's files lie in the directory of its allocation. Pure."""

from __future__ import annotations

import posixpath


def place_of(task: str, path: str) -> str:
    """The normalised path from the allocation's directory; it begins with `..` or is `.` if it leaves it."""
    if path.startswith("/alloc/"):
        return posixpath.normpath(path.lstrip("/"))
    return posixpath.normpath(f"{task}/{path.lstrip('/')}")
