"""The mounts in the `config` of a container, in one form for all ways to write them. Pure."""

import posixpath
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from daemon.model.job import Task

MOUNT_KEYS = ("volumes", "mount", "mounts")


class ConfigMount(NamedTuple):
    """With neither `host_path` nor `engine_volume`, it is a tmpfs, an anonymous volume, or a file of its allocation."""

    #: as the `config` has it.
    entry: Any
    target: str
    is_read_only: bool
    #: normalized. It is relative if it climbs out of the allocation's directory.
    host_path: str = ""
    engine_volume: str = ""
    has_driver: bool = False
    #: a variable may change any of the other fields.
    is_interpolated: bool = False


def listed(value: Any) -> Sequence[Any]:
    """A `config` may have one item in place of a list."""
    return value if isinstance(value, list | tuple) else (value,)


def config_mounts(task: Task) -> Iterator[ConfigMount]:
    """`config` may be invalid."""
    for key in MOUNT_KEYS:
        for entry in listed(task.config.get(key, ())):
            mount = _of_block(entry) if isinstance(entry, dict) else _of_text(entry)
            yield mount._replace(is_interpolated="${" in str(entry))


def _of_block(block: dict[str, Any]) -> ConfigMount:
    kind = block.get("type") or "volume"
    source = str(block.get("source", ""))
    options = listed(block.get("volume_options", ()))
    return ConfigMount(
        entry=block,
        target=str(block.get("target", "")),
        is_read_only=block.get("readonly") is True,
        host_path=_host_path(source) if kind != "volume" else "",
        engine_volume=source if kind == "volume" else "",
        has_driver=any(isinstance(option, dict) and option.get("driver_config") for option in options),
    )


def _of_text(entry: Any) -> ConfigMount:
    source, _, rest = str(entry).partition(":")
    target, _, options = rest.partition(":")
    is_read_only = "ro" in options.replace(":", ",").split(",")
    return ConfigMount(entry=entry, target=target, is_read_only=is_read_only, host_path=_host_path(source))


def _host_path(source: str) -> str:
    """A relative source starts in the task's directory."""
    path = posixpath.normpath(source)
    if path.startswith("/"):
        return "/" + path.lstrip("/")
    return path if path.startswith("../..") else ""
