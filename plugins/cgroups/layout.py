"""Plans where the groups of one task are and which settings they get. Pure; creates nothing.

Theory: a layout is plain data (JSON). So the supervisor can store it in its record, and another version of this code
can use it after a restart. CPU shares use v1's scale: 2 to 262144, with 1024 as the default. One MHz is one share. v2's
weight is 1 to 10000, with 100 as the default.
"""

import math
import os
lazy import hashlib
lazy from typing import TypedDict

from plugins.cgroups.detect import V1_CONTROLLERS, V2_CONTROLLERS
lazy from plugins.cgroups.detect import Machine

TYPE_CHECKING = False
if TYPE_CHECKING:

    class Layout(TypedDict):
        """Groups of one task. `dirs`: created for the task and removed with it; `settings`: (file, value) in order."""

        version: int
        dirs: list[str]
        parents: list[str]
        settings: list[list[str]]


class Limits:
    """The limits of a task. A zero means that there is no limit."""

    __slots__ = ("cores", "cpu_shares", "memory_bytes", "memory_low_bytes", "pids")

    def __init__(
        self,
        *,
        cpu_shares: int = 0,
        memory_bytes: int = 0,
        memory_low_bytes: int = 0,
        pids: int = 0,
        cores: str = "",
    ) -> None:
        self.cpu_shares = cpu_shares
        self.memory_bytes = memory_bytes
        self.memory_low_bytes = memory_low_bytes
        self.pids = pids
        self.cores = cores


def parent_name(directory: str) -> str:
    """Return the name of the group above all tasks of one supervisor. It is different for each data directory."""
    return "encamp-" + hashlib.sha256(os.path.realpath(directory).encode()).hexdigest()[:12]


def weight_of(shares: int) -> int:
    """Return v2's cpu.weight for v1's cpu.shares, with the formula of runc since 1.3.2.

    The minimum, the maximum and the default of both scales match. Between them the formula is a parabola on logarithmic
    scales.
    """
    power = math.log2(min(max(shares, 2), 262144))
    return math.ceil(10 ** ((power * power + 125 * power) / 612 - 7 / 34))


def plan(machine: Machine, parent: str, name: str, limits: Limits) -> Layout:
    """Return the layout of the group PARENT/NAME on this machine."""
    if machine.version == 1:
        return _plan_v1(machine, parent, name, limits)
    return _plan_v2(machine, parent, name, limits)


def plan_for_runtime(machine: Machine, parent: str, name: str) -> Layout:
    """Return the layout of a group that a container runtime creates and limits itself, in every hierarchy."""
    at = [os.path.join(root, parent, name) for root in dict.fromkeys(machine.roots.values())]
    parents = [os.path.dirname(path) for path in at]
    return {"version": machine.version, "dirs": at, "parents": parents, "settings": []}


def _plan_v1(machine: Machine, parent: str, name: str, limits: Limits) -> Layout:
    wanted = [*V1_CONTROLLERS, *(["cpuset"] if limits.cores else [])]
    at = {key: os.path.join(machine.roots[key], parent, name) for key in wanted if key in machine.roots}
    settings: list[list[str]] = []
    if limits.cpu_shares and "cpu" in at:
        settings.append([at["cpu"] + "/cpu.shares", str(max(2, limits.cpu_shares))])
    if "memory" in at:
        if limits.memory_bytes:
            settings.append([at["memory"] + "/memory.limit_in_bytes", str(limits.memory_bytes)])
        if limits.memory_low_bytes:
            settings.append([at["memory"] + "/memory.soft_limit_in_bytes", str(limits.memory_low_bytes)])
    if limits.pids and "pids" in at:
        settings.append([at["pids"] + "/pids.max", str(limits.pids)])
    if limits.cores and "cpuset" in at:
        settings.append([at["cpuset"] + "/cpuset.cpus", limits.cores])
    # cpu and cpuacct, for example, are often one mount: keep each directory only once, in order
    return {
        "version": 1,
        "dirs": list(dict.fromkeys(at.values())),
        "parents": list(dict.fromkeys(os.path.dirname(path) for path in at.values())),
        "settings": settings,
    }


def _plan_v2(machine: Machine, parent: str, name: str, limits: Limits) -> Layout:
    at = os.path.join(machine.roots[""], parent, name)
    have = [key for key in V2_CONTROLLERS if key in machine.controllers]
    settings: list[list[str]] = []
    if limits.cpu_shares and "cpu" in have:
        settings.append([at + "/cpu.weight", str(weight_of(limits.cpu_shares))])
    if "memory" in have:
        if limits.memory_bytes:
            settings.append([at + "/memory.max", str(limits.memory_bytes)])
            settings.append([at + "/memory.swap.max", "0"])
        if limits.memory_low_bytes:
            settings.append([at + "/memory.low", str(limits.memory_low_bytes)])
    if limits.pids and "pids" in have:
        settings.append([at + "/pids.max", str(limits.pids)])
    if limits.cores and "cpuset" in have:
        settings.append([at + "/cpuset.cpus", limits.cores])
    return {"version": 2, "dirs": [at], "parents": [os.path.dirname(at)], "settings": settings}
