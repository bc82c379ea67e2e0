"""Freezes and thaws cgroups, each given by its directory. As a program, it is the guard: `SECONDS CGROUP...`.

Theory: a frozen process gets no signal, and keeps its connections, but nothing in it can end the freeze. So the guard
runs beside whoever freezes, and thaws when that one has died, or at the deadline.
Source: the kernel's admin guide, "Control Group v2" (cgroup.freeze) and "Cgroup Freezer" of version 1.
"""

import os
import select
import signal
import sys
import time
from collections.abc import Iterable
from contextlib import suppress

_V1, _V2 = "freezer.state", "cgroup.freeze"


def _is_v1(cgroup: str) -> bool:
    return os.path.exists(f"{cgroup}/{_V1}")


def _read(path: str) -> str:
    with open(path, encoding="ascii") as file:
        return file.read().strip()


def _set(cgroup: str, *, is_on: bool) -> None:
    name, values = (_V1, ("THAWED", "FROZEN")) if _is_v1(cgroup) else (_V2, ("0", "1"))
    with open(f"{cgroup}/{name}", "r+b", buffering=0) as file:
        file.write(values[is_on].encode())


def with_freezer(cgroups: Iterable[str]) -> str:
    """The first of a task's cgroups that this process can freeze, or ""."""
    writable = (each for each in cgroups for name in (_V1, _V2) if os.access(f"{each}/{name}", os.W_OK))
    return next(writable, "")


def freeze(cgroup: str) -> bool:
    """Returns whether all its processes stand still. Call it until they do. Raises: OSError."""
    _set(cgroup, is_on=True)
    if _is_v1(cgroup):
        return _read(f"{cgroup}/{_V1}") == "FROZEN"
    return "frozen 1" in _read(f"{cgroup}/cgroup.events")


def is_held(cgroup: str) -> bool:
    """Whether nobody has thawed or removed it. A process that joins it meanwhile is frozen before it runs."""
    try:
        return _read(f"{cgroup}/{_V1 if _is_v1(cgroup) else _V2}") not in ("THAWED", "0")
    except OSError:
        return False


def thaw(cgroups: Iterable[str]) -> None:
    """Idempotent. A cgroup may be gone."""
    for cgroup in cgroups:
        with suppress(OSError):
            _set(cgroup, is_on=False)


def guard(limit_s: str, *cgroups: str) -> None:
    """Print a line, and thaw when the standard input ends, when the time is up, or at a signal to end."""
    until_s = time.monotonic() + float(limit_s)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        os.write(1, b"\n")
        select.select([0], [], [], max(0.0, until_s - time.monotonic()))
    finally:
        thaw(cgroups)


if __name__ == "__main__":
    guard(*sys.argv[1:])
