"""Lets containers join the network of their allocation, which the node has made.

Theory: the engine lets a container join the network of another container, but not a network namespace of the machine.
So each allocation gets one small pause container, whose only process enters the namespace and then sleeps. The
containers of the tasks join its network. The programs in it are the machine's own, and its image is empty, so nothing
is pulled. The engine asks it for the network's statistics; so it stays until the last of these tasks is gone.
"""

import asyncio
import logging
import os
import shutil
import time
from collections import defaultdict
from collections.abc import Callable
from io import BytesIO
from typing import Any, Final
lazy import tarfile

from plugins.docker_driver.create import LABEL_ALLOC, LABEL_NODE, pause_container_name
from plugins.docker_driver.engine import Engine
from plugins.docker_driver.stream import EngineError
from plugins.driver import DriverError, TaskConfig

_REPOSITORY: Final = "encamp-entrance"
_TAG: Final = "1"
_IMAGE: Final = f"{_REPOSITORY}:{_TAG}"
#: where its programs and their libraries are.
_PROGRAMS: Final = ("/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/usr")
_NAMESPACE: Final = "/network"
#: how long its process may take to enter the namespace.
_ENTER_TIMEOUT_S: Final = 10.0


class PauseContainers:
    """The pause containers of all allocations. Owned by the launcher."""

    def __init__(self, engine: Engine, node_id: str, logger: logging.Logger) -> None:
        self.engine = engine
        self.node_id = node_id
        self.logger = logger
        #: one change at a time for each allocation.
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def ensure(self, task: TaskConfig, cgroup_parent: str) -> None:
        """Create the pause container of the task's allocation, unless there is one. Raises: DriverError."""
        assert task.network is not None
        name = pause_container_name(task.alloc_id)
        async with self._locks[task.alloc_id]:
            try:
                found = await self.engine.inspect(name)
                if _is_inside(found, task.network.namespace) or await self._restart(
                    found, task.network.namespace
                ):
                    return
                await self._remove(name)
            except EngineError as error:
                if error.status != 404:
                    raise
            body = pause_container_body(task, self.node_id)
            body["HostConfig"]["CgroupParent"] = cgroup_parent
            try:
                await self._create(name, body)
                await self._wait_until_inside(name, task.network.namespace)
            except BaseException:
                await asyncio.shield(self._remove(name))
                raise

    async def _restart(self, found: dict[str, Any], namespace: str) -> bool:
        """Start it again after a boot: the containers that have joined it know it by its id."""
        if (found.get("State") or {}).get("Status") != "exited":
            return False
        try:
            await self.engine.call(lambda client: client.start(found["Id"]))
            await self._wait_until_inside(found["Id"], namespace)
        except DriverError:
            return False
        return True

    async def _create(self, name: str, body: dict[str, Any]) -> None:
        """Create and start it, and its image if that is missing."""

        def create(client: Any) -> None:
            client.create_container_from_config(body, name)
            client.start(name)

        try:
            await self.engine.call(create)
        except EngineError as error:
            if error.status != 404:
                raise
            await self.engine.call(_import_image)
            await self.engine.call(create)

    async def _wait_until_inside(self, name: str, namespace: str) -> None:
        """Wait until its process is in the namespace: whoever joined earlier would be in another one."""
        end_s = time.monotonic() + _ENTER_TIMEOUT_S
        while not _is_inside(found := await self.engine.inspect(name), namespace):
            is_running = bool((found.get("State") or {}).get("Running"))
            if not is_running or time.monotonic() > end_s:
                output = await self.engine.call(lambda client: client.logs(name))
                why = (
                    output.decode(errors="replace").strip()
                    or "the engine's processes are not visible to the agent"
                )
                raise DriverError(
                    f"the container cannot join the allocation's network: {why}", recoverable=True
                )
            await asyncio.sleep(0.01)

    async def close(self, alloc_id: str, is_used: Callable[[str], bool]) -> None:
        """Remove the pause container of an allocation, unless other tasks use it. Idempotent. Raises: DriverError."""
        async with self._locks[alloc_id]:
            if is_used(alloc_id):
                return
            await self._remove(pause_container_name(alloc_id))
        if not is_used(alloc_id):
            self._locks.pop(alloc_id, None)

    async def _remove(self, name: str) -> None:
        try:
            await self.engine.call(lambda client: client.remove_container(name, force=True, v=True))
        except EngineError as error:
            # 409: the engine is removing it already
            if error.status not in (404, 409):
                raise


def pause_container_body(task: TaskConfig, node_id: str) -> dict[str, Any]:
    """The request that creates a pause container."""
    assert task.network is not None
    nsenter, sleep = shutil.which("nsenter"), shutil.which("sleep")
    if not nsenter or not sleep:
        raise DriverError("nsenter is not installed on this node (Debian: util-linux)")
    binds = {path: path for path in _PROGRAMS if os.path.exists(path)} | {task.network.namespace: _NAMESPACE}
    return {
        "Image": _IMAGE,
        "Entrypoint": [nsenter, f"--net={_NAMESPACE}", sleep, "infinity"],
        "Hostname": task.network.hostname,
        "Labels": {LABEL_ALLOC: task.alloc_id, LABEL_NODE: node_id},
        "HostConfig": {
            "NetworkMode": "none",
            "Mounts": [
                {"Type": "bind", "Source": source, "Target": target, "ReadOnly": True}
                for source, target in binds.items()
            ],
            # what it takes to enter a network namespace of the machine
            "CapDrop": ["ALL"],
            "CapAdd": ["SYS_ADMIN"],
            "SecurityOpt": ["seccomp=unconfined", "apparmor=unconfined", "label=disable"],
            "UsernsMode": "host",
            "PidsLimit": 8,
            "LogConfig": {"Type": "json-file", "Config": {}},
        },
    }


def _is_inside(found: dict[str, Any], namespace: str) -> bool:
    """Whether a container's process is in this namespace."""
    state = found.get("State") or {}
    try:
        inside = os.stat(f"/proc/{state.get('Pid') or 0}/ns/net")
        return bool(state.get("Running")) and os.path.samestat(inside, os.stat(namespace))
    except OSError:
        return False


def _import_image(client: Any) -> None:
    """Make the image, which has no files."""
    archive = BytesIO()
    tarfile.open(fileobj=archive, mode="w").close()
    client.import_image_from_data(archive.getvalue(), repository=_REPOSITORY, tag=_TAG)
