"""Tells commands what a node allows, so that they can name all missing settings before a container stops."""

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import msgspec

from plugins.docker_driver.config import DockerConfig
from plugins.docker_driver.permissions import refused_capabilities, refused_options
from plugins.docker_driver.settings import DockerSettings

GRANTS_ATTRIBUTE = "driver.docker.grants"
_MODES = ("pid", "ipc", "userns", "uts")


def grants_of(settings: DockerSettings) -> str:
    """As JSON of `DockerSettings`, without the defaults."""
    defaults = DockerSettings()
    keys = (
        "allow_privileged",
        "allow_caps",
        "allow_runtimes",
        "allow_security_opt",
        "allowed_modes",
        "volumes",
    )
    changed = {
        key: getattr(settings, key) for key in keys if getattr(settings, key) != getattr(defaults, key)
    }
    return msgspec.json.encode(changed).decode()


def missing_settings(
    configs: Iterable[DockerConfig], settings: DockerSettings, link_targets: Iterable[str] = ()
) -> dict[str, Any]:
    """The new values by their dotted keys. Lists include what is allowed already."""
    missing: dict[str, Any] = {}

    def extend(key: str, present: Iterable[str], more: Iterable[str]) -> None:
        if more := sorted(more):
            missing[key] = list(dict.fromkeys((*missing.get(key, present), *more)))

    for config in configs:
        extend("allow_caps", settings.allow_caps, refused_capabilities(config, settings))
        extend("allow_security_opt", settings.allow_security_opt, refused_options(config, settings))
        extend("allow_runtimes", settings.allow_runtimes, {config.runtime} - {"", *settings.allow_runtimes})
        if not settings.volumes.enabled:
            allowed = settings.volumes.allowed_paths
            extend(
                "volumes.allowed_paths",
                allowed,
                (path for path in host_paths(config) if not _is_below(path, allowed)),
            )
            has_driver = any(
                each.volume_options and each.volume_options.driver_config for each in config.mount
            )
            if has_driver or "/" in host_paths(config) or (config.devices and not settings.allow_privileged):
                missing["volumes.enabled"] = True
        if not settings.allow_privileged:
            if config.privileged or config.cgroupns not in ("", "private"):
                missing["allow_privileged"] = True
            for mode in _MODES:
                allowed = getattr(settings.allowed_modes, mode)
                extend(f"allowed_modes.{mode}", allowed, {getattr(config, f"{mode}_mode")} - {"", *allowed})
    if "volumes.enabled" in missing:
        # the present ones still decide which projects are mounted in place
        missing["volumes.allowed_paths"] = list(settings.volumes.allowed_paths)
    # `enabled` does not cover the target of a link in a volume
    roots = settings.volumes.allowed_paths
    extend("volumes.allowed_paths", roots, (path for path in link_targets if not _is_below(path, roots)))
    return missing


def host_paths(config: DockerConfig) -> list[str]:
    sources = [text.partition(":")[0] for text in config.volumes]
    sources += [mount.source for mount in config.mount if mount.type == "bind"]
    return [os.path.normpath(source) for source in sources if source.startswith("/")]


def _is_below(path: str, roots: Iterable[str]) -> bool:
    """This machine's links, such as /var/run, are the best guess at the node's."""
    return any(
        Path(path).is_relative_to(root) or Path(os.path.realpath(path)).is_relative_to(os.path.realpath(root))
        for root in roots
    )
