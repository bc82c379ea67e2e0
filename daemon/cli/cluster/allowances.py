"""Finds the settings that a node's agent lacks for a job."""

import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from daemon.config.allowed import united
from daemon.config.settings import AgentConfig
from daemon.model.job import Job, Task
from daemon.model.storage.local_data import written_host_paths
from daemon.model.storage.volume import DynamicVolume, VolumeKind
from plugins.configblock import decode
from plugins.docker_driver.config import DockerConfig
from plugins.docker_driver.grants import missing_settings
from plugins.docker_driver.preflight import task_of
from plugins.docker_driver.settings import DockerSettings
from plugins.driver import ConfigError

DOCKER = 'plugin "docker".config'
ALLOWED_PATHS = f"{DOCKER}.volumes.allowed_paths"
INGRESS = "client.ingress.enabled"
_ROOTS = "client.host_volume_roots"


def docker_settings(config: AgentConfig) -> DockerSettings:
    return decode(DockerSettings, config.plugins.get("docker", {}))


def docker_configs(tasks: Iterable[Task]) -> list[DockerConfig]:
    """Without the invalid ones, which no setting would let start."""
    configs = []
    for task in tasks:
        if task.driver == "docker":
            with suppress(ConfigError):
                configs.append(decode(DockerConfig, task_of(task.config).config))
    return configs


def is_below(path: str, roots: Iterable[str]) -> bool:
    return any(Path(path).is_relative_to(os.path.realpath(root)) for root in roots)


def lacking(
    config: AgentConfig, job: Job, volumes: Sequence[DynamicVolume] = (), link_targets: Iterable[str] = ()
) -> dict[str, Any]:
    """By their dotted keys. Lists have only what must be added. `volumes`: those of the cluster."""
    settings = docker_settings(config)
    tasks = (task for group in job.task_groups if group.is_wanted for task in group.tasks)
    additions: dict[str, Any] = {}
    for key, value in missing_settings(docker_configs(tasks), settings, link_targets).items():
        present: Any = settings
        for name in key.split("."):
            present = getattr(present, name)
        if new := [item for item in value if item not in present] if isinstance(value, list) else value:
            additions[f"{DOCKER}.{key}"] = new
    roots = config.client.host_volume_roots
    for volume in _registered(job, volumes):
        is_folder = volume.kind is VolumeKind.FOLDER
        if not is_below(volume.host_path, (*roots, *(settings.volumes.allowed_paths if is_folder else ()))):
            key = ALLOWED_PATHS if is_folder else _ROOTS
            additions = united(additions, {key: [volume.host_path]})
    if ingress_ports(config, job):
        additions[INGRESS] = False
    return additions


def ingress_ports(config: AgentConfig, job: Job) -> list[int]:
    """The job's fixed ports that the node keeps for its ingress."""
    ingress = config.client.ingress
    networks = (network for group in job.task_groups if group.is_wanted for network in group.networks)
    fixed = {port.value for network in networks for port in network.reserved_ports}
    return sorted(fixed & {ingress.http_port, ingress.https_port}) if ingress.enabled else []


def _registered(job: Job, volumes: Sequence[DynamicVolume]) -> list[DynamicVolume]:
    """The registered directories that the job mounts by name, or writes to by their paths."""
    names = {
        request.source or request.name for group in job.task_groups for request in group.volumes.values()
    }
    paths = [Path(path) for task in job.tasks for path in written_host_paths(task)]

    def is_used(volume: DynamicVolume) -> bool:
        directory = Path(volume.host_path)
        overlaps = any(path.is_relative_to(directory) or directory.is_relative_to(path) for path in paths)
        return overlaps or volume.name in names or volume.name.rpartition("[")[0] in names

    own = (volume for volume in volumes if volume.namespace == job.namespace)
    return [
        volume
        for volume in own
        if volume.host_path and not (volume.plugin_id or volume.copy_of) and is_used(volume)
    ]
