"""The settings that every third-party driver has in the agent's configuration, unless it declares them itself. Pure."""

from typing import Any

import msgspec
from msgspec import inspect

from plugins.supervisor.users import range_problems


class CommonSettings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """As those of raw_exec, but a plugin is enabled by its installation."""

    enabled: bool = True
    denied_host_uids: str = ""
    denied_host_gids: str = ""

    def problems(self) -> list[tuple[str, str]]:
        return range_problems(self, "denied_host_uids", "denied_host_gids")


def split(config: dict[str, Any], declared: inspect.Type | None) -> tuple[dict[str, Any], dict[str, Any]]:
    """The common settings, and those for the driver. `declared`: the type of its `plugin_config`."""
    own = (
        {field.encode_name for field in declared.fields}
        if isinstance(declared, inspect.StructType)
        else set()
    )
    names = set(CommonSettings.__struct_fields__) - own
    common = {key: value for key, value in config.items() if key in names}
    return common, {key: value for key, value in config.items() if key not in names}
