"""Functions about maps, and the notes that a template may take while it is rendered."""

import re
from collections.abc import Callable, Iterable
from copy import deepcopy
from typing import Any

from daemon.template.calls import Functions
from daemon.template.values import Groups, Object, in_order


def explode_map(table: dict[str, Any]) -> dict[str, Any]:
    """Keys like `a/b` as maps in maps."""
    return _exploded((key, table[key]) for key in in_order(table))


def explode(pairs: list[Any]) -> dict[str, Any]:
    """Like `explode_map`, for what `tree` and `ls` have found."""
    return _exploded((each.fields["Key"], each.fields["Value"]) for each in pairs)


def _exploded(pairs: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    values, branches = set[tuple[str, ...]](), set[tuple[str, ...]]()
    for key, value in pairs:
        path = tuple(part for part in key.split("/") if part)
        above = {path[:length] for length in range(1, len(path))}
        if above & values or path in branches:
            raise ValueError(f"{key!r} has a value, and so has a key above or below it")
        values.add(path)
        branches |= above
        place = found
        for part in path[:-1]:
            place = place.setdefault(part, {})
        place[path[-1] if path else ""] = value
    return found


def merge_map(first: dict[str, Any], second: dict[str, Any]) -> dict[str, Any]:
    """Both, and what the first has wins."""
    return merged(second, first)


def merged(first: dict[str, Any], second: dict[str, Any]) -> dict[str, Any]:
    """A new map with the keys of both, also in maps within. The values of the second win."""
    found = deepcopy(first)
    for key, value in second.items():
        both = isinstance(value, dict) and isinstance(found.get(key), dict)
        found[key] = merged(found[key], value) if both else deepcopy(value)
    return found


def _groups(things: list[Any], keys: Callable[[Object], Iterable[Any]]) -> Groups:
    found = Groups()
    for thing in things:
        for key in keys(thing):
            found.setdefault(key, []).append(thing)
    return found


def by_tag(services: list[Any]) -> Groups:
    return _groups(services, lambda each: each.fields["Tags"])


def by_port(services: list[Any]) -> Groups:
    return _groups(services, lambda each: (each.fields["Port"],))


def by_key(pairs: list[Any]) -> Groups:
    """Pairs by the first part of their key, which they then lack."""
    found = Groups()
    for pair in pairs:
        first, slash, rest = pair.fields["Key"].partition("/")
        if slash:
            found.setdefault(first, []).append(Object(pair.type, {**pair.fields, "Key": rest}))
    return found


def by_meta(names: str, services: list[Any]) -> Groups:
    """Services by their metadata: `zone,rank|int`."""

    def key(service: Object) -> str:
        parts = []
        for name in names.split(","):
            name, _, sort = name.strip().partition("|")
            value = service.fields["ServiceMeta"].get(name, "")
            if sort not in ("", "int"):
                raise ValueError(f"{sort!r} is no sort of metadata: only int")
            parts.append(f"{int(value or 0):05d}" if sort else value)
        return re.sub(r"\W+", "_", "_".join(parts))

    return _groups(services, lambda each: (key(each),))


class Scratch:
    """What `scratch` has stored in one render. Functions that store print nothing."""

    def __init__(self) -> None:
        self._values: dict[str, Any] = {}
        methods: dict[str, Callable[..., Any]] = {
            "Key": self._key,
            "Get": self._get,
            "Set": self._set,
            "SetX": self._set_new,
            "MapSet": self._map_set,
            "MapSetX": self._map_set_new,
            "MapValues": self._map_values,
        }
        self.thing = Object("Scratch", {}, methods)

    def _key(self, name: str) -> bool:
        return name in self._values

    def _get(self, name: str) -> Any:
        return self._values.get(name)

    def _set(self, name: str, value: Any) -> str:
        self._values[name] = value
        return ""

    def _set_new(self, name: str, value: Any) -> str:
        self._values.setdefault(name, value)
        return ""

    def _map(self, name: str) -> dict[str, Any]:
        found = self._values.setdefault(name, {})
        if not isinstance(found, dict):
            raise ValueError(f"{name!r} is no map")
        return found

    def _map_set(self, name: str, key: str, value: Any) -> str:
        self._map(name)[key] = value
        return ""

    def _map_set_new(self, name: str, key: str, value: Any) -> str:
        self._map(name).setdefault(key, value)
        return ""

    def _map_values(self, name: str) -> list[Any]:
        table = self._map(name)
        return [table[key] for key in in_order(table)]


FUNCTIONS: Functions = {
    "explode": explode, "explodeMap": explode_map, "mergeMap": merge_map,
    "mergeMapWithOverride": merged, "byTag": by_tag, "byPort": by_port, "byKey": by_key,
    "byMeta": by_meta,
}  # fmt: skip
