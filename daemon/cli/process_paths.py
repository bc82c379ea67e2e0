"""Finds out which files a process may still need, before a folder is deleted."""

import os

import psutil


def paths_of(process: psutil.Process) -> list[str]:
    """The program, arguments and search paths of a process. Only root sees all of these for other users."""
    try:
        facts = process.as_dict(["exe", "cmdline", "environ"])
    except psutil.NoSuchProcess:
        return []
    paths = [facts["exe"] or "", *(facts["cmdline"] or ())]
    for name in ("PATH", "PYTHONPATH"):
        paths += (facts["environ"] or {}).get(name, "").split(os.pathsep)
    return paths
