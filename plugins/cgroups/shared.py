"""Settings on the cgroup that all tasks share, and on the cgroups that container engines create inside it.

Theory: the kernel protects a group's `memory.low` only as far as its parent is protected, so the parent gets the sum of
its children. A fixed large value would not do: with `memory_recursiveprot`, which systemd enables, the surplus protects
all other tasks as well. The sum is read from the children each time, so there is no state to recover. systemd rewrites
the files of its slices and scopes at every reload, so their values are set through systemd.

All functions block. They are for cgroup v2, and do nothing where its files are missing.
"""

import subprocess
import threading
from collections.abc import Mapping
from pathlib import Path

#: file of a cgroup -> property of a systemd unit.
_PROPERTIES = {"cpu.weight": "CPUWeight", "memory.low": "MemoryLow"}
_SYSTEMCTL_S = 15.0
#: drivers run on several threads, and an older sum must not overwrite a newer one.
_summing = threading.Lock()


def _number(path: Path) -> int | None:
    try:
        return int(path.read_text())
    except OSError, ValueError:
        return None


def set_values(group: Path, values: Mapping[str, int]) -> None:
    """Set files of a cgroup, if they exist and differ. Raises: OSError."""
    changes = {name: value for name, value in values.items() if _number(group / name) not in (None, value)}
    try:
        if changes and group.suffix in (".slice", ".scope"):
            _set_properties(group.name, changes)
        else:
            for name, value in changes.items():
                (group / name).write_text(str(value))
    except OSError:
        if group.exists():  # otherwise its task has just exited
            raise


def _set_properties(unit: str, values: Mapping[str, int]) -> None:
    settings = [f"{_PROPERTIES[name]}={value}" for name, value in values.items()]
    argv = ["systemctl", "set-property", "--runtime", unit, *settings]
    try:
        done = subprocess.run(argv, capture_output=True, text=True, timeout=_SYSTEMCTL_S, check=False)
    except subprocess.TimeoutExpired as error:
        raise OSError(str(error)) from None
    if done.returncode:
        raise OSError(f"`{' '.join(argv)}` failed: {done.stderr.strip()}")


def protect_reservations(parent: Path, *, grown: bool) -> None:
    """Give a cgroup the sum of its children's `memory.low`. `grown`: a reservation was added. Raises: OSError."""
    with _summing:
        if grown or _number(parent / "memory.low"):
            total = sum(_number(path) or 0 for path in parent.glob("*/memory.low"))
            set_values(parent, {"memory.low": total})
