"""Changes a create request so that Podman gives an unprivileged user no more, and no less, than Docker does.

Theory: the driver drops all capabilities and adds those that the container keeps. For Docker, that only sets the most
that a process can gain. Podman also hands each added capability to a user other than root. So for such a user, only
those of the job's `cap_add` are added, and all that are not kept are dropped by name. Without NET_BIND_SERVICE, the
user can listen on low ports only through the sysctl that Docker sets, and Podman does not.
"""

import asyncio
from pathlib import Path
from typing import Any, Final

from plugins.docker_driver.config import DockerConfig
from plugins.docker_driver.engine import Engine
from plugins.docker_driver.permissions import requested_capabilities
from plugins.exec_driver.capabilities import ALL

_LOW_PORTS: Final = "net.ipv4.ip_unprivileged_port_start"
_LAST_CAPABILITY: Final = Path("/proc/sys/kernel/cap_last_cap")
#: the numbers of those that came with Linux 5.8 and 5.9.
_RECENT: Final = {"PERFMON": 38, "BPF": 39, "CHECKPOINT_RESTORE": 40}


async def match_docker(engine: Engine, body: dict[str, Any], config: DockerConfig) -> None:
    """Change the request `body`. Raises: DriverError."""
    host = body["HostConfig"]
    if _has_own_network(host["NetworkMode"]):
        host["Sysctls"] = {_LOW_PORTS: "0", **host.get("Sysctls", {})}
    if config.privileged or "ALL" in host["CapAdd"]:
        return
    user = body.get("User")
    if not user:
        image = await engine.call(lambda client: client.inspect_image(body["Image"]))
        user = (image.get("Config") or {}).get("User") or ""
    if _is_root(user, host.get("UsernsMode", "")):
        return
    # podman refuses the name of a capability that the kernel does not have
    last = int(await asyncio.to_thread(_LAST_CAPABILITY.read_text))
    known = [name for name in ALL if _RECENT.get(name, 0) <= last]
    kept = host["CapAdd"]
    host["CapDrop"] = [name for name in known if name not in kept]
    host["CapAdd"] = requested_capabilities(config)


def _has_own_network(mode: str) -> bool:
    """Whether the engine creates the container's network namespace."""
    return mode != "host" and not mode.startswith(("container:", "ns:"))


def _is_root(user: str, userns: str) -> bool:
    """As Podman judges it, by the name alone."""
    name = user.partition(":")[0]
    if not name:
        return not userns.startswith("keep-id")
    return name in ("root", "0")
