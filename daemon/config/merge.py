"""Merges layers of configuration: a map from flat paths to values, each with its position in a file.

Theory: a later layer overrides an earlier one key by key. Maps (`client.meta`), host volumes and plugin settings are
merged by name, so that one file can add entries to those of another.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.source import Range

Path = tuple[str, ...]


@dataclass(slots=True)
class Layers:
    """The values by path, and where each was last set."""

    values: dict[Path, Any] = field(default_factory=dict)
    places: dict[Path, Range | None] = field(default_factory=dict)

    def put(self, path: Path, value: Any, place: Range | None) -> None:
        """Set a value, which overrides any earlier one."""
        self.values[path] = value
        self.places[path] = place

    def get(self, *path: str) -> Any:
        """The value of a path, or None."""
        return self.values.get(path)

    def place(self, *path: str) -> Range | None:
        """Where a value was set: the position of the path itself, or of the nearest enclosing block."""
        while path:
            for known in (path, (*path, "is_set")):
                if self.places.get(known) is not None:
                    return self.places[known]
            path = path[:-1]
        return None

    def below(self, *path: str) -> Iterator[tuple[Path, Any]]:
        """(rest of the path, value) of all values below a path."""
        for each, value in self.values.items():
            if each[: len(path)] == path and len(each) > len(path):
                yield each[len(path) :], value

    def names(self, *path: str) -> list[str]:
        """Names directly below a path, in the order in which they were first set."""
        return list(dict.fromkeys(rest[0] for rest, _ in self.below(*path)))


def add_fields(layers: Layers, fields: Fields, reader: Reader) -> None:
    """Add all settings of one file."""
    _put_values(layers, (), fields, reader)
    for name in ("ports", "advertise", "server", "client", "http", "tls", "acl", "audit", "telemetry", "ui"):
        inner = fields.one(name)
        if inner is None:
            continue
        layers.places[(name,)] = inner.range
        _put_values(layers, (name,), inner, reader)
        snapshot = inner.one("snapshot") if name == "server" else None
        if snapshot is not None:
            _put_values(layers, ("server", "snapshot"), snapshot, reader)
        join = inner.one("server_join") if name == "server" else None
        if join is not None:
            _put_values(layers, ("server",), join, reader)
        if name == "client":
            _put_client(layers, inner, reader)
        if name == "audit":
            _put_labelled(layers, name, ("sink", "filter"), inner, reader)
    for key, text in reader.text_map(fields, "http_api_response_headers").items():
        layers.put(("http_api_response_headers", key), text, fields.free["http_api_response_headers"].range)
    addresses = fields.one("addresses")
    for key, value in addresses.values.items() if addresses else ():
        # addresses.http is Nomad's name for http.address
        setting = ("http", "address") if key == "http" else ("addresses", key)
        layers.put(setting, value, reader.places.get(("addresses", key)))
    for plugin in fields.blocks.get("plugin", []):
        # the label of Nomad's podman driver is the name of its program
        path = ("plugin", "podman" if plugin.label == "nomad-driver-podman" else plugin.label)
        layers.put((*path, "is_set"), True, plugin.range)
        config = plugin.free.get("config")
        for key, value in (config.data if config else {}).items():
            layers.put((*path, "config", key), value.plain(), value.range)


def _put_values(layers: Layers, path: Path, fields: Fields, reader: Reader) -> None:
    for key, value in fields.values.items():
        layers.put((*path, key), value, reader.places.get((*fields.path, key)))


def _put_client(layers: Layers, client: Fields, reader: Reader) -> None:
    for key, text in reader.text_map(client, "meta").items():
        layers.put(("client", "meta", key), text, client.range)
    options = client.free.get("options")
    for key, text in reader.text_map(client, "options").items():
        layers.put(("client", "options", key), text, options.data[key].range if options else None)
    join = client.one("server_join")
    if join is not None and "retry_join" in join.values:
        servers = (*client.values.get("servers", ()), *join.values["retry_join"])
        layers.put(("client", "servers"), servers, join.range)
    shown = reader.text_map(client, "chroot_env")
    if shown:
        # in Nomad, this setting of two drivers belongs to the client block
        for driver in ("exec", "java"):
            layers.put(("plugin", driver, "is_set"), True, client.range)
            layers.put(("plugin", driver, "config", "chroot_env"), shown, client.range)
    reserved = client.one("reserved")
    if reserved is not None:
        _put_values(layers, ("client", "reserved"), reserved, reader)
    artifact = client.one("artifact")
    if artifact is not None:
        _put_values(layers, ("client", "artifact"), artifact, reader)
    _put_labelled(layers, "client", ("host_volume", "host_network"), client, reader)


def _put_labelled(layers: Layers, outer: str, names: tuple[str, ...], fields: Fields, reader: Reader) -> None:
    for name in names:
        for each in fields.blocks.get(name, []):
            path = (outer, name, each.label)
            layers.put((*path, "is_set"), True, each.range)
            _put_values(layers, path, each, reader)
