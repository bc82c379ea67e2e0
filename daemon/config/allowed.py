"""The file of `encamp node allow`, whose lists and blocks add to those of all other files. Pure.

Theory: an ordinary file would replace the lists of the user's files, so that later edits of those had no effect. This
one has only what the command has added.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from daemon.config.merge import Layers
from daemon.config.settings import ClientSettings
lazy from plugins.docker_driver.settings import DockerSettings

ALLOWED_FILE = "node-allow.hcl"
HEAD = """# Written by `encamp node allow`.
# Its lists add to those of the other files, and its other settings override theirs.
# To take something back, remove it here, and restart the agent; its tasks keep running.
"""


def add_allowed(layers: Layers, allowed: Layers) -> None:
    """Add the settings of that file to those of all others."""
    defaults = {
        "client": {"host_volume_roots": ClientSettings().host_volume_roots},
        "plugin": {"docker": {"config": msgspec.to_builtins(DockerSettings())}},
    }
    for path, value in allowed.values.items():
        default: Any = defaults
        for name in path:
            default = _block(default).get(name)
        layers.put(path, _extended(layers.get(*path), default, value), allowed.places[path])


def dotted(allowed: Layers) -> dict[str, Any]:
    """The settings of that file, with the keys that `as_hcl` takes."""
    settings: dict[str, Any] = {}

    def add(key: str, value: Any) -> None:
        if block := _block(value):
            for name, inner in block.items():
                add(f"{key}.{name}", inner)
        else:
            settings[key] = value

    for path, value in allowed.values.items():
        if path[-1] != "is_set":
            add(".".join((f'plugin "{path[1]}"', *path[2:]) if path[0] == "plugin" else path), value)
    return settings


def united(settings: Mapping[str, Any], more: Mapping[str, Any]) -> dict[str, Any]:
    """Of two sets of dotted settings."""
    return {**settings, **{key: _extended(settings.get(key), (), value) for key, value in more.items()}}


def _extended(present: Any, default: Any, more: Any) -> Any:
    if additions := _block(more):
        block = _block(present)
        defaults = _block(default)
        return block | {
            key: _extended(block.get(key), defaults.get(key), value) for key, value in additions.items()
        }
    before = default if present is None else present
    if isinstance(more, list | tuple) and isinstance(before, list | tuple):
        return type(more)([*before, *(item for item in more if item not in before)])
    return more


def _block(value: Any) -> dict[str, Any]:
    """A block inside of a plugin's `config` is a mapping, or a list of one. Empty for any other value."""
    if isinstance(value, list) and len(value) == 1:
        value = value[0]
    return value if isinstance(value, dict) else {}
