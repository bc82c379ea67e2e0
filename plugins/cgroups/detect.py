"""Finds the control groups of this machine, and whether we may create our own.

Theory: in version 1 each controller has its own hierarchy; version 2 has one hierarchy for all. A machine with v1
controllers and an additional, empty v2 tree (hybrid) counts as v1. All tasks of a node are children of one parent
group, because CPU weights and memory protection count only among siblings. Under the systemd service, that is
`encamp.slice`. Otherwise it is named after the data directory, so that two agents on one machine never conflict.

Source: cgroups(7), the kernel's admin-guide/cgroup-v2.
"""

import os

from plugins.cgroups.delegation import own_subtree
from plugins.older_agents import DELEGATED

#: v1 controllers in which a task gets a group, if they are mounted. freezer is first: a task joins it first, so that
#: every process that it forks can be found there.
V1_CONTROLLERS = ("freezer", "pids", "memory", "cpu", "cpuacct")
_MOUNT_OPTIONS = {
    *("rw", "ro", "nosuid", "nodev", "noexec", "relatime", "noatime", "nodiratime", "seclabel", "xattr"),
    *("noprefix", "clone_children", "cpuset_v2_mode"),
}
V2_CONTROLLERS = ("cpu", "memory", "pids", "cpuset")

#: the slice that `operator install-service` installs. Container engines that use systemd accept only a slice as parent.
SLICE = "encamp.slice"
ENABLE_MEMORY = (
    "add cgroup_enable=memory to the kernel's command line "
    "(Raspberry Pi OS: /boot/firmware/cmdline.txt), and reboot"
)


class Machine:
    """The mounted hierarchies. `roots`: controller -> directory on v1; `{"": directory}` on v2."""

    __slots__ = ("controllers", "roots", "version")

    def __init__(self, version: int, roots: dict[str, str], controllers: tuple[str, ...]) -> None:
        self.version = version
        self.roots = roots
        self.controllers = controllers

    @property
    def v2_root(self) -> str:
        """Where cgroup v2 is mounted; "" on a machine with v1."""
        return self.roots.get("", "")


def parse_mounts(text: str) -> tuple[dict[str, str], list[str]]:
    """Return (v1 controller -> mount point, v2 mount points) from the text of /proc/self/mounts."""
    v1: dict[str, str] = {}
    v2: list[str] = []
    for line in text.splitlines():
        fields = line.split()
        if len(fields) < 4:
            continue
        # the kernel writes a space in a path as \040
        target = fields[1].replace("\\040", " ")
        if fields[2] == "cgroup2":
            v2.append(target)
        elif fields[2] == "cgroup":
            # besides controllers, there are plain mount options, and named hierarchies such as name=systemd
            for option in set(fields[3].split(",")) - _MOUNT_OPTIONS:
                v1.setdefault(option, target)
    return v1, v2


def find_machine(mounts: str = "/proc/self/mounts") -> Machine | None:
    """Return the hierarchies of this machine. None when there are none that we can use."""
    try:
        with open(mounts, encoding="utf-8") as file:
            v1, v2 = parse_mounts(file.read())
    except OSError:
        return None
    if "freezer" in v1:
        if v2:
            # hybrid: this tree has no controllers, but runtimes create a group in it as well
            v1["unified"] = v2[0]
        return Machine(1, v1, tuple(v1))
    for root in v2:
        try:
            with open(os.path.join(root, "cgroup.controllers"), encoding="ascii") as file:
                return Machine(2, {"": root}, tuple(file.read().split()))
        except OSError:
            continue
    return None


def find_parent(machine: Machine | None, name: str) -> str:
    """Return the parent group of a node's tasks, relative to the roots. `name`: the node's own name for it."""
    if machine is None:
        return name
    if subtree := own_subtree(machine.v2_root):
        return f"{subtree}/{name}"
    # only systemd's own hierarchy tells which units are active: in the others, groups of earlier tasks may be left
    units = machine.roots.get("name=systemd" if machine.version == 1 else "")
    for unit, parent in ((SLICE, SLICE), (DELEGATED, f"{DELEGATED}/{name}")):
        if units and os.path.isdir(os.path.join(units, unit)):
            return parent
    return name


def why_unusable(machine: Machine | None) -> str:
    """Return the reason why we cannot create groups here; "" when we can."""
    if machine is None:
        return "no cgroup hierarchy is mounted (looked in /proc/self/mounts)"
    needed = [machine.roots["freezer"]] if machine.version == 1 else list(machine.roots.values())
    for root in needed:
        if not os.access(root, os.W_OK) and not own_subtree(machine.v2_root):
            advice = ", and systemd has delegated none to the agent" if machine.version == 2 else ""
            return f"no permission to create cgroups in {root} (uid {os.geteuid()}){advice}"
    return ""
