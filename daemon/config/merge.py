"""Merges layers of configuration: a map from flat paths to values, each with its position in a file.

Theory: a later layer overrides an earlier one key by key. Maps (`client.meta`), host volumes and plugin settings are
merged by name, so that one file can add entries to those of another.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from msgspec import NODEFAULT

from daemon.jobspec.diagnostics import Diagnostic, error, warning
from daemon.jobspec.schema.blocks import BlockDef, Key
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.source import Range
from daemon.model.base import NS_PER_S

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

    def settings(self, definition: BlockDef, path: Path, found: list[Diagnostic], /, **decided: Any) -> Any:
        """The struct of the block at a path, but with the given values of `decided` fields. Adds errors to `found`."""
        given = dict(decided)
        for name, member in definition.linked.items():
            at = (*path, member.name)
            if name in decided:
                continue
            if isinstance(member, Key):
                if self.get(*at) is not None or member.initial is NODEFAULT:
                    given[name] = self._value(member, at, found)
            elif member.block is None:
                given[name] = {rest[0]: value for rest, value in self.below(*at) if len(rest) == 1}
            elif member.many:
                given[name] = {
                    each: self.settings(member.block, (*at, each), found) for each in self.names(*at)
                }
            else:
                given[name] = self.settings(member.block, at, found)
        return definition.struct(**given)

    def _value(self, key: Key, path: Path, found: list[Diagnostic]) -> Any:
        value = self.values.get(path, "")
        if key.type == tuple[int, ...]:
            try:
                return parse_ranges(value, *((0, 4095) if key.name == "cores" else (1, 65535)))
            except ValueError as failure:
                found.append(error(f'"{key.name}": {failure}', self.place(*path)))
                return ()
        return value / NS_PER_S if key.kind == "duration" and key.type is float else value

    def add(self, path: Path, fields: Fields, reader: Reader) -> None:
        """Add the values of a block's keys and of its free-form blocks of texts."""
        for key, value in fields.values.items():
            self.put((*path, key), value, reader.places.get((*fields.path, key)))
        for name, free in fields.free.items():
            for key, text in reader.text_map(fields, name).items():
                self.put((*path, name, key), text, free.data[key].range)


def add_fields(layers: Layers, fields: Fields, reader: Reader) -> None:
    """Add all settings of one file, but for its `vault` blocks."""
    layers.add((), fields, reader)
    for name, blocks in fields.blocks.items():
        if blocks and name not in ("plugin", "vault"):
            layers.places[name,] = blocks[0].range
            _add_block(layers, (name,), blocks[0], reader)
    _add_synonyms(layers, fields, reader)
    for plugin in fields.blocks.get("plugin", []):
        _add_plugin(layers, plugin, reader)


def _add_block(layers: Layers, path: Path, fields: Fields, reader: Reader) -> None:
    layers.add(path, fields, reader)
    for name, blocks in fields.blocks.items():
        for each in blocks:
            if each.labels:
                layers.put((*path, name, each.label, "is_set"), True, each.range)
            _add_block(layers, (*path, name, each.label) if each.labels else (*path, name), each, reader)


def _add_plugin(layers: Layers, plugin: Fields, reader: Reader) -> None:
    # the label of Nomad's podman driver is the name of its program
    path = ("plugin", "podman" if plugin.label == "nomad-driver-podman" else plugin.label)
    layers.put((*path, "is_set"), True, plugin.range)
    config = plugin.free.get("config")
    for key, value in (config.data if config else {}).items():
        # merging the two blocks would turn on settings, such as `volumes.enabled`, that are off today
        if lost := _inner_keys(key, layers.get(*path, "config", key)) - _inner_keys(key, value.plain()):
            message = f"this block replaces an earlier one, so {', '.join(sorted(lost))} has no effect"
            reader.found.append(warning(f"{message}; write all its keys in one file", value.range))
        layers.put((*path, "config", key), value.plain(), value.range)


def _inner_keys(name: str, value: Any) -> set[str]:
    """The dotted paths of all keys inside a block."""
    found: set[str] = set()
    for block in value if isinstance(value, list) else [value]:
        for key, inner in block.items() if isinstance(block, dict) else ():
            found |= _inner_keys(f"{name}.{key}", inner) or {f"{name}.{key}"}
    return found


def add_joined_servers(layers: Layers) -> None:
    """Add `client.server_join` to `client.servers`. They may be in different files, so all must have been read."""
    if joined := layers.get("client", "server_join", "retry_join"):
        servers = (*(layers.get("client", "servers") or ()), *joined)
        layers.put(("client", "servers"), servers, layers.place("client", "server_join", "retry_join"))


def _add_synonyms(layers: Layers, fields: Fields, reader: Reader) -> None:
    """Nomad has other places for some settings."""
    addresses, server, client = map(fields.one, ("addresses", "server", "client"))
    if addresses is not None and "http" in addresses.values:
        layers.put(("http", "address"), addresses.values["http"], reader.places["addresses", "http"])
    if server is not None and (join := server.one("server_join")) is not None:
        layers.add(("server",), join, reader)
    if client is None:
        return
    if shown := reader.text_map(client, "chroot_env"):
        for driver in ("exec", "java"):
            layers.put(("plugin", driver, "is_set"), True, client.range)
            layers.put(("plugin", driver, "config", "chroot_env"), shown, client.range)


def parse_ranges(text: str, low: int, high: int) -> tuple[int, ...]:
    """The numbers in ascending order, without duplicates.

    Raises: ValueError that explains the problem.
    """
    found: set[int] = set()
    for part in text.split(","):
        piece = part.strip()
        if not piece:
            if text.strip():
                raise ValueError(f'{text!r} has an empty part; write for example "22,80-90"')
            continue
        first, dash, last = (each.strip() for each in piece.partition("-"))
        last = last if dash else first
        if not (first.isascii() and first.isdigit() and last.isascii() and last.isdigit()):
            raise ValueError(f"{piece!r} is neither a number nor a range such as 80-90")
        if len(first) > 9 or len(last) > 9 or int(first) < low or int(last) > high:
            raise ValueError(f"{piece!r} is not between {low} and {high}")
        if int(first) > int(last):
            raise ValueError(f"the range {piece!r} ends before it begins")
        found.update(range(int(first), int(last) + 1))
    return tuple(sorted(found))
