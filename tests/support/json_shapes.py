"""Compares the keys and JSON types of two programs' responses, whatever their values are."""

import re
from collections import defaultdict

_ID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{32}")
_TYPES = {dict: "object", list: "array", str: "string", int: "number", float: "number", bool: "boolean"}


class Reference:
    """All responses of the program for which clients were written. `maps`: keys of objects whose own keys are data."""

    def __init__(self, responses, maps=frozenset()):
        self._maps = maps
        #: (the keys of an object, one of them that was null). Objects with the same keys are of one kind.
        self._nullable = set(_nulls(responses))

    def differences(self, expected, actual, path="", is_nullable=False):
        """Yields (path, problem) where a client may fail. `expected` and `actual`: all values seen at the path."""
        wanted = _types(expected) | ({"null"} if is_nullable else set())
        # a null says nothing about the type that the key has when it is set
        if wanted != {"null"} and (others := _types(actual) - wanted):
            yield path, f"is {' or '.join(sorted(others))}, not {' or '.join(sorted(wanted))}"
        expected_items, actual_items = _items(expected), _items(actual)
        if expected_items and actual_items:
            yield from self.differences(expected_items, actual_items, f"{path}[]")
        if actual_objects := _objects(actual):
            yield from self._of_objects(_objects(expected), actual_objects, path)

    def _of_objects(self, expected, actual, path):
        is_map = path.rpartition(".")[2] in self._maps
        actual_members = _members(actual, is_map)
        kinds = set(map(frozenset, expected))
        for key, values in _members(expected, is_map).items():
            place, given = f"{path}.{key}", actual_members[key]
            is_optional = key != "*" and len(values) < len(expected)
            is_nullable = is_optional or any((kind, key) in self._nullable for kind in kinds)
            yield from self.differences(values, given, place, is_nullable)
            if key != "*" and not given:
                yield place, "is missing"
            elif key != "*" and not is_optional and len(given) < len(actual):
                yield place, "is sometimes missing"


def _nulls(value):
    if isinstance(value, dict):
        yield from ((frozenset(value), key) for key, member in value.items() if member is None)
        value = list(value.values())
    for item in value if isinstance(value, list) else ():
        yield from _nulls(item)


def _types(values):
    return {_TYPES.get(type(value), "null") for value in values}


def _items(values):
    return [item for value in values if isinstance(value, list) for item in value]


def _objects(values):
    return [value for value in values if isinstance(value, dict)]


def _members(objects, is_map):
    members = defaultdict(list)
    for one in objects:
        for key, value in one.items():
            members["*" if is_map or _ID.fullmatch(key) else key].append(value)
    return members
