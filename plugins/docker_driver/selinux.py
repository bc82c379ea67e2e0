"""Asks the engine to label the mounts that encamp has created, without which SELinux denies all access. Pure.

Other host paths keep their labels, unless the job or the operator says otherwise: relabelling /etc breaks a machine.
"""

import os
from typing import Any

from plugins.driver import TaskConfig

#: shared, because several tasks and successive allocations use the same files.
_SHARED = "z"


def is_enabled(info: dict[str, Any]) -> bool:
    """`info`: the engine's description of itself."""
    return any(option.startswith("name=selinux") for option in info.get("SecurityOptions") or ())


def label_mounts(host: dict[str, Any], task: TaskConfig, anonymous: list[str]) -> None:
    """Change a `HostConfig`, in which only `Binds` can have a label. `anonymous`: the targets of such volumes."""
    own = {
        task.alloc_dir,
        *(f"{task.task_dir}/{name}" for name in ("local", "secrets", "private/resolv.conf")),
    }
    if task.network is not None:
        own |= {task.network.hosts_file, task.network.resolver_file}
    labels = {os.path.normpath(mount.task_path): mount.selinux_label for mount in task.mounts}
    labels |= dict.fromkeys(map(os.path.normpath, anonymous), _SHARED)
    for mount in [each for each in host["Mounts"] if each["Type"] == "bind"]:
        source, target = mount["Source"], mount["Target"]
        label = _SHARED if source in own else labels.get(os.path.normpath(target))
        # the syntax has no way to escape a colon
        if not label or ":" in source + target:
            continue
        options = ["ro" if mount.get("ReadOnly") else "rw", label]
        if propagation := mount.get("BindOptions", {}).get("Propagation"):
            options.append(propagation)
        host["Mounts"].remove(mount)
        host["Binds"] = [*(host.get("Binds") or ()), f"{source}:{target}:{','.join(options)}"]
