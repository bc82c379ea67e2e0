"""`client { options }`: Nomad's older form of the settings of drivers. Pure."""

from typing import Any

from daemon.config.merge import Layers
from daemon.jobspec.diagnostics import Diagnostic, error, warning

_BOOLEANS = {"1": True, "true": True, "0": False, "false": False}
#: option -> its driver, its place in that driver's `config` block, and whether it is true or false.
_SETTINGS = {
    "driver.raw_exec.enable": ("raw_exec", "enabled", True),
    "docker.privileged.enabled": ("docker", "allow_privileged", True),
    "docker.volumes.enabled": ("docker", "volumes.enabled", True),
    "docker.volumes.selinuxlabel": ("docker", "volumes.selinuxlabel", False),
    "docker.cleanup.container": ("docker", "gc.container", True),
    "docker.cleanup.image": ("docker", "gc.image", True),
    "docker.cleanup.image.delay": ("docker", "gc.image_delay", False),
    "docker.auth.config": ("docker", "auth.config", False),
    "docker.auth.helper": ("docker", "auth.helper", False),
    "docker.endpoint": ("docker", "endpoint", False),
    "docker.tls.ca": ("docker", "tls.ca", False),
    "docker.tls.cert": ("docker", "tls.cert", False),
    "docker.tls.key": ("docker", "tls.key", False),
}
#: the beginnings of options that limit what tasks may do -> what to write instead.
_LIMITS = {
    ("driver.allowlist", "driver.whitelist", "driver.denylist", "driver.blacklist"): (
        "limit the drivers in the capabilities of each namespace: `encamp help namespaces`"
    ),
    ("docker.caps.",): 'write plugin "docker" { config { allow_caps = [...] } }',
    ("env.",): "tasks inherit only the variables that client.host_env lists, besides PATH and the like",
    ("user.",): 'write plugin "DRIVER" { config { denied_host_uids = "0" } }',
}


def apply_options(layers: Layers) -> list[Diagnostic]:
    """Put the options into the settings of their plugins, unless those are set. Returns errors and warnings."""
    found = []
    for (name,), text in list(layers.below("client", "options")):
        place = layers.place("client", "options", name)
        if advice := next((advice for starts, advice in _LIMITS.items() if name.startswith(starts)), ""):
            found.append(error(f'the option "{name}" cannot be used here', place, suggestion=advice))
        elif name not in _SETTINGS:
            found.append(warning(f'the option "{name}" has no effect: encamp does not know it', place))
        elif _SETTINGS[name][2] and text.lower() not in _BOOLEANS:
            found.append(error(f'the option "{name}" is true or false', place))
        else:
            driver, key, is_flag = _SETTINGS[name]
            outer, _, inner = key.partition(".")
            path = ("plugin", driver, "config", outer)
            value = _BOOLEANS[text.lower()] if is_flag else text
            layers.put(path, _under(layers.get(*path), inner, value), layers.places.get(path) or place)
    return found


def _under(said: Any, inner: str, value: Any) -> Any:
    """The setting with the option's value, where a plugin block has said nothing."""
    if not inner:
        return value if said is None else said
    block = said[0] if isinstance(said, list) and len(said) == 1 else {} if said is None else said
    return {inner: value} | block if isinstance(block, dict) else said
