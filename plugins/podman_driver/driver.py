"""The podman driver: one container of podman for each task.

Theory: podman has an API like Docker's, so the docker driver does the work, on podman's socket. This driver translates:
its settings and each task's `config` become docker's, and docker's facts and errors become podman's.

Not here: pods. Tasks of an allocation share a network by `network_mode = "task:NAME"`.
"""

import re
from typing import Any, ClassVar

import msgspec

from plugins.configblock import decode
from plugins.docker_driver.config import DockerConfig
from plugins.docker_driver.create import GPU_VARIABLE, LABEL_ALLOC, LABEL_TASK, joins_allocation
from plugins.docker_driver.driver import DockerDriver
from plugins.docker_driver.launch import Launcher
from plugins.docker_driver.settings import DockerSettings
from plugins.driver import DriverContext, DriverError, Fingerprint, TaskConfig
from plugins.podman_driver.config import PodmanConfig, Translated
from plugins.podman_driver.messages import for_podman, speaks_of_podman
from plugins.podman_driver.settings import PodmanSettings

#: the first podman whose Docker API takes CDI devices; older ones ignore the request.
_CDI_VERSION = [5, 4]


def gpu_request(ids: str, version: str) -> dict[str, Any]:
    """The request for NVIDIA GPUs by their comma-separated ids. Raises: DriverError when podman is too old."""
    if [int(number) for number in re.findall(r"\d+", version)[:2]] < _CDI_VERSION:
        raise DriverError(
            f"GPUs need podman 5.4 or newer, and this node has {version}; upgrade it, or use the docker or exec driver"
        )
    return {"Driver": "cdi", "DeviceIDs": [f"nvidia.com/gpu={each}" for each in ids.split(",")]}


class PodmanLauncher(Launcher):
    """Adds what the docker driver's request does not have."""

    renews_latest = False
    needs_pause_container = False

    def _body(
        self, name: str, task: TaskConfig, config: DockerConfig, image_id: str, info: dict[str, Any]
    ) -> dict[str, Any]:
        gpus = task.devices.env.get(GPU_VARIABLE)
        if gpus:
            # podman ignores NVIDIA's runtime. The CDI specification provides the device files and the libraries
            nodes = tuple(node for node in task.devices.nodes if not node.host_path.startswith("/dev/nvidia"))
            task = msgspec.structs.replace(task, devices=msgspec.structs.replace(task.devices, nodes=nodes))
        body = super()._body(name, task, config, image_id, info)
        if gpus:
            body["HostConfig"].pop("Runtime", None)
            body["HostConfig"]["DeviceRequests"] = [gpu_request(gpus, str(info.get("ServerVersion", "")))]
        if joins_allocation(task, config) and task.network is not None:
            body["HostConfig"]["NetworkMode"] = f"ns:{task.network.namespace}"
            body["Hostname"] = task.network.hostname
        # unlike Docker, podman mounts again with the flags of the source, but for "ro"
        locked = {each.host_path for each in task.mounts if each.read_only and each.flags}
        for mount in body["HostConfig"].get("Mounts", ()):
            if mount.get("Source") in locked:
                mount["ReadOnly"] = True
        if isinstance(config, Translated):
            body["HostConfig"].update(config.host)
        return body


@speaks_of_podman
class PodmanDriver(DockerDriver):
    """The docker driver on podman's socket."""

    name = "podman"
    task_config: ClassVar[type[msgspec.Struct]] = PodmanConfig
    plugin_config: ClassVar[type[msgspec.Struct] | None] = PodmanSettings
    launcher_class = PodmanLauncher
    has_daemon = False

    def __init__(self, context: DriverContext) -> None:
        # the docker driver of this node may have the same engine, where podman offers Docker's socket; it removes all
        # containers with the node's label that it does not know
        super().__init__(msgspec.structs.replace(context, node_id=f"{context.node_id}-podman"))

    def read_settings(self, block: dict[str, Any]) -> DockerSettings:
        """The agent's plugin block, for the docker driver."""
        settings = decode(PodmanSettings, block)
        self._dns_servers = settings.dns_servers
        return settings.as_docker()

    async def read_config(self, task: TaskConfig) -> DockerConfig:
        """The task's config block, for the docker driver. Raises: ConfigError, DriverError."""
        config = decode(PodmanConfig, task.config)
        translated = msgspec.structs.replace(config.as_docker(), host=config.host_options())
        # the network of an allocation has name servers of its own
        servers = config.dns if joins_allocation(task, translated) else config.dns or self._dns_servers
        translated = msgspec.structs.replace(translated, dns_servers=servers)
        mode, _, other = config.network_mode.partition(":")
        if mode != "task":
            return translated
        container, namespace = await self._network(task, other)
        # podman does not remove a container whose network another one has joined by its name, and the other task may be
        # stopped or started again first. So the container joins the namespace; the name tells that it has no own ports
        host = {**translated.host, "NetworkMode": f"ns:{namespace}"}
        return msgspec.structs.replace(translated, network_mode=f"container:{container}", host=host)

    async def _network(self, task: TaskConfig, other: str) -> tuple[str, str]:
        """The container of another task of the allocation, and its network namespace. Raises: DriverError."""
        label = f"{LABEL_ALLOC}={task.alloc_id}"
        running = await self.engine.call(lambda client: client.containers(filters={"label": label}))
        for container in running:
            if str(container["Labels"][LABEL_TASK]).split("/")[1] == other != task.task:
                found = await self.engine.inspect(container["Id"])
                kept = found["NetworkSettings"].get("SandboxKey")
                return str(found["Id"]), str(kept or f"/proc/{found['State']['Pid']}/ns/net")
        raise DriverError(
            f'network_mode = "task:{other}": no task {other!r} of this group runs in podman yet; start it before this '
            "one, e.g. with a lifecycle block (prestart, sidecar = true)",
            recoverable=True,
        )

    async def fingerprint(self) -> Fingerprint:
        """The docker driver's facts, as those of podman."""
        found = await super().fingerprint()
        ours = {key.replace("docker", self.name): value for key, value in found.attributes.items()}
        return msgspec.structs.replace(found, attributes=ours, description=for_podman(found.description))
