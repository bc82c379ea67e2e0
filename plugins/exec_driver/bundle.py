"""Builds the OCI configuration of one task: namespaces, mounts, user, capabilities, limits.

Pure, except that it checks whether some paths exist.
"""

import os
import stat
from collections.abc import Sequence
from typing import Any, NamedTuple

from plugins.cgroups.layout import weight_of
from plugins.driver import DeviceNode, DriverError, Limits, TaskNetwork
from plugins.exec_driver import seccomp
from plugins.exec_driver.root import HIDDEN, Piece
from plugins.supervisor.users import Account

_PROPAGATION = {"private": "rprivate", "host-to-task": "rslave", "bidirectional": "rshared"}
#: parts of /proc and /sys that reveal or change the state of the whole machine.
_MASKED = (
    *("/proc/acpi", "/proc/asound", "/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/sched_debug"),
    *(
        "/proc/scsi",
        "/proc/timer_list",
        "/proc/timer_stats",
        "/sys/firmware",
        "/sys/devices/virtual/powercap",
    ),
)
_READ_ONLY = ("/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")
_SHM_MIN_MB = 64


class Wanted(NamedTuple):
    """All inputs of the configuration."""

    argv: list[str]
    env: dict[str, str]
    work_dir: str
    account: Account
    task_dir: str
    pieces: list[Piece]
    #: (bounding set, ambient set)
    capabilities: tuple[list[str], list[str]]
    host_pid: bool
    host_ipc: bool
    network: str
    limits: Limits
    pids_limit: int
    cgroup_path: str
    #: whether cgroups use CPU weights instead of shares (version 2).
    has_weight: bool
    #: whether the kernel accounts for swap, so that it can be limited.
    has_swap: bool
    #: whether the kernel can make a whole tree of mounts read-only at once (Linux 5.12).
    has_recursive_read_only: bool
    #: device files, and the rules that allow their use.
    devices: tuple[list[dict[str, Any]], list[dict[str, Any]]] = ([], [])
    #: the network of the allocation, for the mode bridge.
    shared_network: TaskNetwork | None = None
    #: whether the task is in a restricted namespace.
    is_restricted: bool = False
    #: the rows and columns of its terminal; None: it has none.
    terminal: tuple[int, int] | None = None


def configuration(wanted: Wanted) -> dict[str, Any]:
    """Return the content of config.json."""
    hostname = {"hostname": wanted.shared_network.hostname} if wanted.shared_network else {}
    return {
        "ociVersion": "1.0.2",
        **hostname,
        "root": {"path": wanted.task_dir, "readonly": False},
        "process": _process(wanted),
        "mounts": _kernel_mounts(wanted)
        + [_bind(piece, wanted.has_recursive_read_only) for piece in wanted.pieces],
        "linux": {
            "namespaces": _namespaces(wanted),
            "cgroupsPath": wanted.cgroup_path,
            "devices": wanted.devices[0],
            "resources": _resources(wanted),
            "maskedPaths": [*_MASKED, *filter(os.path.exists, HIDDEN)],
            "readonlyPaths": list(_READ_ONLY),
            "rootfsPropagation": "rslave",
            "seccomp": seccomp.profile(
                os.uname().machine, wanted.capabilities[0], is_restricted=wanted.is_restricted
            ),
        },
    }


def _process(wanted: Wanted) -> dict[str, Any]:
    bounding, ambient = wanted.capabilities
    held = bounding if wanted.account.uid == 0 else ambient
    terminal: dict[str, Any] = {"terminal": False}
    if wanted.terminal is not None:
        rows, columns = wanted.terminal
        terminal = {"terminal": True, "consoleSize": {"height": rows, "width": columns}}
    return {
        **terminal,
        "args": wanted.argv,
        "env": [f"{key}={value}" for key, value in wanted.env.items()],
        "cwd": wanted.work_dir,
        "user": {
            "uid": wanted.account.uid,
            "gid": wanted.account.gid,
            "additionalGids": [gid for gid in wanted.account.groups if gid != wanted.account.gid],
        },
        "capabilities": {
            "bounding": bounding,
            "permitted": held,
            "effective": held,
            "inheritable": ambient,
            "ambient": ambient,
        },
        "noNewPrivileges": True,
    }


def _namespaces(wanted: Wanted) -> list[dict[str, str]]:
    kinds = ["mount", "uts"]
    if not wanted.host_pid:
        kinds.append("pid")
    if not wanted.host_ipc:
        kinds.append("ipc")
    if wanted.network == "none":
        kinds.append("network")
    if wanted.has_weight:
        # without it, version 2 would show the groups of the whole machine; for version 1 the runtime mounts only ours
        kinds.append("cgroup")
    joined = []
    if wanted.shared_network:
        joined.append({"type": "network", "path": wanted.shared_network.namespace})
    return [*({"type": kind} for kind in kinds), *joined]


def _kernel_mounts(wanted: Wanted) -> list[dict[str, Any]]:
    strict = ["nosuid", "noexec", "nodev"]
    terminals = ["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"]
    devices = ["nosuid", "strictatime", "mode=755", "size=65536k"]
    table: list[tuple[str, str, str, list[str]]] = [
        ("/proc", "proc", "proc", strict),
        ("/dev", "tmpfs", "tmpfs", devices),
        ("/dev/pts", "devpts", "devpts", terminals),
        ("/sys", "sysfs", "sysfs", [*strict, "ro"]),
        # the JVM, Go, .NET and others read their memory and CPU limits here
        ("/sys/fs/cgroup", "cgroup", "cgroup", [*strict, "ro"]),
        ("/dev/mqueue", "mqueue", "mqueue", strict),
    ]
    mounts: list[dict[str, Any]] = [
        {"destination": destination, "type": kind, "source": source, "options": options}
        for destination, kind, source, options in table
    ]
    shm: dict[str, Any]
    if wanted.host_ipc:
        shm = {"type": "bind", "source": "/dev/shm", "options": ["rbind", "nosuid", "noexec", "nodev"]}
    else:
        shm = {
            "type": "tmpfs",
            "source": "shm",
            "options": [*strict, "mode=1777", f"size={_shm_size(wanted.limits)}"],
        }
    mounts.append({"destination": "/dev/shm", **shm})
    return mounts


def _shm_size(limits: Limits) -> str:
    """Shared memory counts towards the task's memory limit, so it needs no lower limit of its own."""
    if limits.memory_max_mb < 0:
        return "100%"
    return f"{max(_SHM_MIN_MB, limits.memory_mb, limits.memory_max_mb)}m"


def _bind(piece: Piece, recursive: bool) -> dict[str, Any]:
    options = ["rbind", _PROPAGATION.get(piece.propagation, "rprivate"), "nosuid", "nodev", *piece.flags]
    if piece.read_only:
        options.append("rro" if recursive else "ro")
    return {"destination": piece.inside, "type": "bind", "source": piece.host, "options": options}


def _resources(wanted: Wanted) -> dict[str, Any]:
    limits = wanted.limits
    mib = 1024 * 1024
    # the runtime's own conversion to a weight depends on its version
    cpu: dict[str, Any] = {} if wanted.has_weight else {"shares": max(2, limits.cpu_mhz)}
    if limits.cores:
        cpu["cpus"] = ",".join(map(str, limits.cores))
    memory: dict[str, Any] = {}
    if limits.memory_max_mb >= 0:
        memory["limit"] = max(limits.memory_mb, limits.memory_max_mb) * mib
        if wanted.has_swap:
            memory["swap"] = memory["limit"]
    if limits.memory_max_mb:
        # the task may use more than it reserved; the kernel reclaims the reserved part last
        memory["reservation"] = limits.memory_mb * mib
    resources: dict[str, Any] = {
        # all other devices are refused; the runtime adds null, zero, full, random, urandom, tty and the terminals
        "devices": [{"allow": False, "access": "rwm"}, *wanted.devices[1]],
        "cpu": cpu,
        "memory": memory,
    }
    if wanted.has_weight:
        resources["unified"] = {"cpu.weight": str(weight_of(limits.cpu_mhz))}
    if wanted.pids_limit:
        resources["pids"] = {"limit": wanted.pids_limit}
    return resources


def device_files(nodes: Sequence[DeviceNode], uid: int) -> tuple[list[dict[str, Any]], list[dict[str, Any]]]:
    """`linux.devices` and the rules for `linux.resources.devices`. The files belong to the task's user, because on the
    host most belong to root. Raises: DriverError."""
    files, rules = [], []
    for node in nodes:
        path = os.path.normpath(node.task_path or node.host_path)
        if not path.startswith("/dev/"):
            raise DriverError(
                f"device {node.host_path}: expected a path in /dev inside the task, found {path!r}"
            )
        try:
            found = os.stat(node.host_path)
        except OSError as error:
            why = error.strerror or str(error)
            raise DriverError(f"device {node.host_path} cannot be used: {why}", recoverable=True) from error
        if not (stat.S_ISCHR(found.st_mode) or stat.S_ISBLK(found.st_mode)):
            raise DriverError(f"device {node.host_path}: it is not a device file")
        place = {
            "type": "c" if stat.S_ISCHR(found.st_mode) else "b",
            "major": os.major(found.st_rdev),
            "minor": os.minor(found.st_rdev),
        }
        owner = {"fileMode": stat.S_IMODE(found.st_mode), "uid": uid, "gid": found.st_gid}
        files.append({"path": path, **place, **owner})
        rules.append({"allow": True, **place, "access": node.permissions})
    return files, rules
