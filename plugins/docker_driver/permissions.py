"""Decides which special rights a container may have, from the operator's settings.

Theory: every refusal names the key, the value and the setting that would allow it. The engine gets the complete set of
capabilities (drop all, add these), so that its own defaults do not matter.

Pure except for seccomp profiles, which are files on the node.
"""

import json
import os
from fnmatch import fnmatchcase
from pathlib import Path

from plugins.docker_driver.config import DockerConfig
from plugins.docker_driver.settings import DEFAULT_CAPS, DockerSettings
from plugins.driver import DriverError

#: security options that remove rights, or ask for the default.
_HARMLESS_OPTIONS = (
    *("no-new-privileges", "no-new-privileges=true", "apparmor=docker-default", "seccomp=builtin"),
)


def refuse(what: str, setting: str) -> DriverError:
    """The error for something that the operator has not allowed."""
    return DriverError(
        f'{what}; the operator can allow it with {setting} in the agent\'s plugin "docker" block, '
        "as `encamp node allow` does"
    )


def _plain(names: list[str] | tuple[str, ...]) -> set[str]:
    return {name.lower().removeprefix("cap_") for name in names}


def requested_capabilities(config: DockerConfig) -> list[str]:
    """Those of `cap_add`, as the engine spells them."""
    return sorted(name.upper() for name in _plain(config.cap_add))


def refused_capabilities(config: DockerConfig, settings: DockerSettings) -> set[str]:
    allowed = _plain(settings.allow_caps)
    return set() if "all" in allowed else _plain(config.cap_add) - allowed


def capabilities(config: DockerConfig, settings: DockerSettings) -> tuple[list[str], list[str]]:
    """Capabilities to add and to drop. Raises DriverError when one is asked for that is not allowed."""
    allowed, add, drop = _plain(settings.allow_caps), _plain(config.cap_add), _plain(config.cap_drop)
    everything = "all" in allowed
    if missing := refused_capabilities(config, settings):
        names = ", ".join(sorted(missing))
        raise refuse(f"cap_add requests capabilities that are not allowed: {names}", "allow_caps")
    if "all" in add:
        return ["ALL"], sorted(name.upper() for name in drop)
    base = set(DEFAULT_CAPS) if everything else set(DEFAULT_CAPS) & allowed
    kept = set() if "all" in drop else base - drop
    return sorted(name.upper() for name in kept | add), ["ALL"]


def _plain_option(option: str) -> str:
    """`label:type:x` as the engine reads it: `label=type:x`."""
    return option if "=" in option else option.replace(":", "=", 1)


def refused_options(config: DockerConfig, settings: DockerSettings) -> list[str]:
    if settings.allow_privileged:
        return []
    allowed = (*_HARMLESS_OPTIONS, *settings.allow_security_opt)
    return [
        option
        for option in map(_plain_option, config.security_opt)
        if option not in allowed and not any(fnmatchcase(option, pattern) for pattern in allowed)
    ]


def _check_options(config: DockerConfig, settings: DockerSettings) -> None:
    if refused := refused_options(config, settings):
        # a profile can be a page of JSON
        short = refused[0] if len(refused[0]) < 80 else f"{refused[0][:77]}..."
        raise refuse(
            f"security_opt {short!r} is not allowed on this node", f"allow_security_opt = ['{short}']"
        )


def security_options(config: DockerConfig) -> list[str]:
    """The options for the engine, which needs the text of a seccomp profile, not its path on this node. Blocking.

    Raises: DriverError.
    """
    return [_with_profile(option) for option in config.security_opt]


def _with_profile(option: str) -> str:
    name, _, value = _plain_option(option).partition("=")
    if name != "seccomp" or not value.startswith("/"):
        return option
    what = f"security_opt: the seccomp profile {value!r}"
    if os.path.normpath(value) != value:
        raise DriverError(f"{what} must be a normalized path, without `..`")
    try:
        profile = json.loads(Path(value).read_bytes())
    except (OSError, ValueError) as error:
        why = error.strerror if isinstance(error, OSError) else "it is not JSON"
        raise DriverError(f"{what} cannot be read on this node: {why}") from error
    return f"seccomp={json.dumps(profile, separators=(',', ':'))}"


def check_privileges(config: DockerConfig, settings: DockerSettings) -> None:
    """Refuse what affects more than the container and is not allowed. Raises DriverError."""
    if config.privileged and not settings.allow_privileged:
        raise refuse("privileged = true is not allowed on this node", "allow_privileged = true")
    if config.runtime and config.runtime not in settings.allow_runtimes:
        raise refuse(f"runtime {config.runtime!r} is not allowed on this node", "allow_runtimes")
    if config.devices and not (settings.allow_privileged or settings.volumes.enabled):
        raise refuse("devices of the host are not allowed on this node", "volumes { enabled = true }")
    if config.volume_driver and not settings.volumes.enabled:
        raise refuse("volume_driver is not allowed on this node", "volumes { enabled = true }")
    _check_options(config, settings)
    modes = settings.allowed_modes
    for key, value, allowed in (
        ("pid_mode", config.pid_mode, modes.pid),
        ("ipc_mode", config.ipc_mode, modes.ipc),
        ("userns_mode", config.userns_mode, modes.userns),
        ("uts_mode", config.uts_mode, modes.uts),
        ("cgroupns", config.cgroupns, ("private",)),
    ):
        if value and value not in allowed and not settings.allow_privileged:
            setting = f'allowed_modes {{ {key.removesuffix("_mode")} = ["{value}"] }}'
            raise refuse(f"{key} = {value!r} is not allowed on this node", setting)
