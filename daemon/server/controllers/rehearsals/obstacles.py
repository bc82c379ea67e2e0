"""Finds what would let the copy of a job reach anything but itself. Pure.

Theory: a task's `config` may be invalid, and its values may change when the node interpolates them. So a value is
accepted only if it is known to be harmless as it is written.

Not here: the volumes that cannot be copied (plan.py), and sockets in read-only folders, which only the node can see
(daemon/node/runner/hooks/no_sockets.py).
"""

import re
from collections.abc import Iterator
from typing import Any

from daemon.model.job import Task, TaskGroup
from daemon.model.security.registry_login import CONTAINER_DRIVERS
from daemon.model.storage.config_mounts import ConfigMount, config_mounts, listed

#: those that every container has by default, and some that only affect its own processes.
_HARMLESS_CAPABILITIES = frozenset(
    "audit_write chown dac_override fowner fsetid ipc_lock kill mknod net_bind_service setfcap setgid setpcap "  # noqa: SIM905
    "setuid sys_chroot sys_nice sys_resource".split()
)
#: by key of `config`, the values with which a container stays in namespaces of its own.
_PRIVATE_VALUES = {
    "network_mode": ("", "bridge", "default", "none"),
    "pid_mode": ("", "private"),
    "ipc_mode": ("", "private", "shareable", "none"),
    "uts_mode": ("", "private"),
    "runtime": ("", "runc"),
    "privileged": (False, "false"),
    "volume_driver": ("",),
    "apparmor_profile": ("",),
}
#: where a node has its sockets and devices.
_OF_THE_NODE = re.compile(r"/|/var|/(dev|proc|sys|run|var/run)(/.*)?|.*\.sock")


def obstacles(group: TaskGroup) -> Iterator[str]:
    """One clause for each."""
    for request in group.csi_requests:
        yield f'{group.name} has the CSI volume "{request.source or request.name}"'
    for task in group.tasks:
        subject = group.name if len(group.tasks) == 1 else f"{group.name}/{task.name}"
        yield from (f"{subject} {clause}" for clause in _of_task(task))


def _of_task(task: Task) -> Iterator[str]:
    if task.driver not in CONTAINER_DRIVERS:
        yield f"has the driver {task.driver}, and only containers can be isolated"
        return
    config = task.config
    for key, private_values in _PRIVATE_VALUES.items():
        if key in config and config[key] not in private_values:
            yield f"has {key} = {config[key]}"
    if config.get("devices") or task.resources.devices:
        yield "has a device"
    if task.csi_plugin_config is not None:
        yield "is a CSI plugin"
    for name in listed(config.get("cap_add", ())):
        if str(name).lower().removeprefix("cap_") not in _HARMLESS_CAPABILITIES:
            yield f"has the capability {name}"
    for option in (*listed(config.get("security_opt", ())), *listed(config.get("selinux_opts", ()))):
        if not _only_removes_rights(option):
            yield f"has the security option {option}"
    for mount in task.volume_mounts:
        if mount.propagation_mode == "bidirectional":
            yield f"passes its mounts at {mount.destination} on to the node"
    yield from filter(None, map(_of_mount, config_mounts(task)))


def _only_removes_rights(option: Any) -> bool:
    return re.fullmatch("no-new-privileges([:=]true)?", str(option)) is not None


def _of_mount(mount: ConfigMount) -> str:
    if mount.is_interpolated:
        return f"has a mount at {mount.target} that only its node can work out"
    if mount.has_driver:
        return f"has a network share or another volume of an engine's driver at {mount.target}"
    if mount.engine_volume:
        return f'has the engine\'s volume "{mount.engine_volume}"'
    if mount.host_path and (not mount.host_path.startswith("/") or _OF_THE_NODE.fullmatch(mount.host_path)):
        return f"mounts {mount.host_path}, which may have sockets or devices of the node"
    return ""
