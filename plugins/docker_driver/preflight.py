"""Judges the config block of a task that has no allocation on this node yet, and so cannot be interpolated."""

import os
from collections.abc import Sequence
from typing import Any

from plugins.docker_driver.config import DockerConfig
from plugins.docker_driver.mounts import task_mounts
from plugins.docker_driver.permissions import capabilities, check_privileges, security_options
from plugins.docker_driver.settings import DockerSettings
from plugins.driver import DriverError, LogConfig, TaskConfig


def _is_literal(value: object) -> bool:
    return "${" not in repr(value)


def task_of(config: dict[str, Any]) -> TaskConfig:
    """A stand-in with the values that do not depend on the allocation. Nothing is created for it."""
    known = {"image": "unknown"}
    for key, value in config.items():
        literal: Any = list(filter(_is_literal, value)) if isinstance(value, list) else value
        # the network may be that of another task
        if _is_literal(literal) and literal != [] and key != "network_mode":
            known[key] = literal
    return TaskConfig(
        id="preflight",
        alloc_id="preflight",
        alloc_name="",
        job_id="",
        namespace="",
        group="",
        task="task",
        logs=LogConfig(dir=""),
        config=known,
        alloc_dir="/preflight/alloc",
        task_dir="/preflight/task",
    )


def knows_image(config: dict[str, Any]) -> bool:
    keys = ("image", "pull_policy")
    return "image" in config and "load" not in config and _is_literal([config.get(key) for key in keys])


def check_permissions(task: TaskConfig, config: DockerConfig, settings: DockerSettings) -> None:
    """Blocking. Raises: DriverError."""
    check_privileges(config, settings)
    capabilities(config, settings)
    security_options(config)
    task_mounts(task, config, settings)


def check_host_paths(config: DockerConfig) -> None:
    """For an engine on this machine. Blocking. Raises: DriverError."""
    sources = [each.source for each in (*config.mount, *config.mounts) if each.type == "bind"]
    for path in (*sources, *(each.host_path for each in config.devices)):
        if path.startswith("/") and not os.path.exists(path):
            raise DriverError(f"the host path {path} does not exist")


def named_network(config: dict[str, Any]) -> str:
    """The network that an operator must have created, or ""."""
    mode = str(config.get("network_mode", ""))
    is_built_in = (
        mode in ("bridge", "default", "host", "none", "private", "slirp4netns", "pasta") or ":" in mode
    )
    return mode if _is_literal(mode) and not is_built_in else ""


def check_same_image(name: str, running: Sequence[str], here: Sequence[str]) -> None:
    """By their digests. Another version of a database may convert its files, or refuse them. Raises: DriverError."""
    if running and here and set(running).isdisjoint(here):
        raise DriverError(
            f"it would get another image for {name} than the one that it runs. Keep that one by writing "
            f"{name}@{running[0]} in the job, or update the image before the move"
        )
