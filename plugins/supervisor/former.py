"""Ends a supervisor whose data directory was moved away while its tasks were running.

Theory: another directory now has the same path, so the old supervisor and its tasks cannot be reached any more, but
still use ports and memory. The old supervisor can be recognised: its command line contains our directory, but none of
its open files is in our directory. All its descendants were started for a node that does not exist any more.
"""

import os
import signal
import time
lazy import glob

from plugins.cgroups import group
from plugins.cgroups.detect import SLICE, find_machine
from plugins.cgroups.layout import parent_name
from plugins.older_agents import DELEGATED
from plugins.supervisor.kernel import Stat, all_stats, signal_process
from plugins.supervisor.loop import log

#: seconds to wait for killed processes; one that hangs in the kernel must not prevent the start of the node.
_KILL_S = 5.0
#: seconds between SIGINT and SIGKILL. With `_KILL_S`, it is less than the agent waits for a new supervisor.
_GRACE_S = 5.0
_PAUSE_S = 0.02


def end_former(base: str) -> None:
    """Kill supervisors of an earlier directory at this path, with their tasks. The caller must have locked `base`."""
    own = {os.getpid(), os.getppid()}
    former = [stat for stat in all_stats() if stat.pid not in own and _is_former_supervisor(stat.pid, base)]
    if not former:
        return
    log(f"ending what was started for a data directory that was moved away from {base}")
    # stop it first, so that it cannot start or report anything while its tasks are killed
    _signal(former, signal.SIGSTOP)
    _interrupt(former)
    until_s = time.monotonic() + _KILL_S
    while (tasks := _descendants(former)) and time.monotonic() < until_s:
        _signal(tasks, signal.SIGKILL)
        time.sleep(_PAUSE_S)
    _signal(former, signal.SIGKILL)
    _remove_cgroups(base)


def _remove_cgroups(base: str) -> None:
    """Remove the cgroups that were created for tasks of this directory, wherever they may have been placed."""
    machine = find_machine()
    if machine is not None:
        name = parent_name(base)
        dirs = [
            path
            for root in dict.fromkeys(machine.roots.values())
            for pattern in (name, f"{DELEGATED}/{name}", f"{SLICE}/{name}-*")
            for path in glob.glob(os.path.join(glob.escape(root), pattern))
        ]
        # only empty cgroups are removed
        group.remove({"version": machine.version, "dirs": dirs, "parents": [], "settings": []})


def _interrupt(former: list[Stat]) -> None:
    """Send SIGINT to the main processes of the tasks, and give them a short time to end."""
    parents = {stat.pid for stat in former}
    mains = [stat for stat in _descendants(former) if stat.ppid in parents]
    _signal(mains, signal.SIGINT)
    pids = {stat.pid for stat in mains}
    until_s = time.monotonic() + _GRACE_S
    while any(stat.pid in pids for stat in _descendants(former)) and time.monotonic() < until_s:
        time.sleep(_PAUSE_S)


def _is_former_supervisor(pid: int, base: str) -> bool:
    """Whether the process is a supervisor for this path, but has no file of the present directory open."""
    try:
        with open(f"/proc/{pid}/cmdline", "rb") as file:
            words = file.read().split(b"\0")
        if b"plugins.supervisor" not in words or os.fsencode(base) not in words:
            return False
        # in another container, the same path is a different directory
        if os.stat(f"/proc/{pid}/ns/mnt").st_ino != os.stat("/proc/self/ns/mnt").st_ino:
            return False
        opened = [os.stat(f"/proc/{pid}/fd/{name}") for name in os.listdir(f"/proc/{pid}/fd")]
    except OSError:
        return False  # it has just ended, or belongs to another user
    ours = [os.stat(base), *(os.stat(os.path.join(base, name)) for name in os.listdir(base))]
    our_files = {(info.st_dev, info.st_ino) for info in ours}
    return our_files.isdisjoint((info.st_dev, info.st_ino) for info in opened)


def _descendants(roots: list[Stat]) -> list[Stat]:
    """All living descendants of these processes."""
    stats = all_stats()
    pids = {root.pid for root in roots}
    grew = True
    while grew:
        more = {stat.pid for stat in stats if stat.ppid in pids} - pids
        pids |= more
        grew = bool(more)
    pids -= {root.pid for root in roots}
    return [stat for stat in stats if stat.pid in pids and stat.state not in "ZX"]


def _signal(stats: list[Stat], number: int) -> None:
    for stat in stats:
        signal_process(stat.pid, stat.start, number)
