"""Finds the process through which the node reaches a container's files and network."""

import os
from typing import Any

from plugins.common import DriverError, TaskView
from plugins.docker_driver.process import process_of

#: runtimes whose first process is in the container. With a virtual machine or a sandbox, it is on the host.
_PLAIN_RUNTIMES = ("", "oci", "runc", "crun", "nvidia", "nvidia-container-runtime", "io.containerd.runc.v2")


def view_of(container: dict[str, Any]) -> TaskView:
    """`container`: as the engine has just described it. Raises: DriverError."""
    host = container.get("HostConfig") or {}
    runtime = os.path.basename(host.get("Runtime") or "")
    if runtime not in _PLAIN_RUNTIMES:
        raise DriverError(f"the runtime {runtime!r} hides the container from the node")
    process = process_of(container["Id"], container["State"].get("Pid", 0))
    if process is None:
        raise DriverError("the container has ended, or the agent cannot see the processes of its engine")
    return TaskView(
        pid=process.pid,
        start=process.start,
        has_own_root=True,
        user=container["Config"].get("User") or "",
        groups=tuple(host.get("GroupAdd") or ()),
    )
