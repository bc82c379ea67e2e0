"""Merges the long forms of Compose files. Pure. No function changes its arguments, because files share their values."""

import os
from collections.abc import Iterable

from daemon.compose.forms import Listed
from daemon.compose.yaml_text import Tag, ignored_tag
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import Diagnostic, warning

SECTIONS = ("services", "volumes", "networks", "secrets", "configs")
#: mappings of `NAME=VALUE`, in which a name may stand alone. Compose merges them as lists.
_ASSIGNMENTS = ("environment", "labels", "args", "sysctls")
#: lists that are one value.
_COMMANDS = ("command", "entrypoint", "test")
#: lists in which an entry replaces an earlier one even in the same file.
_KEYED = ("volumes", "devices", "secrets", "configs", "ports", "env_file")
#: mappings in which null declares a name.
_NAMES = (*SECTIONS, "environment", "labels", "depends_on", "args", "ssh")
#: keys that Compose accepts without a value, and mappings in which it accepts all keys so.
_NULLABLE = ("command", "entrypoint", "deploy", "develop", "resources")
_OPEN = ("x-encamp", "options", "sysctls", "annotations", "develop")
#: the keys of a route that must not count as absent for lack of a value.
_PROTECTIONS = ("allow", "basic_auth")


class _Reassigned(Value):
    """An entry that has replaced others: the value of a variable, the mount at a target, and so on."""

    #: all values as texts, each where it came first. Compose takes the last of these.
    history: tuple[str, ...] = ()


def entries(value: Value, key: str) -> dict[str, Value]:
    """A mapping inside a mapping. Its entries without a value are empty mappings."""
    inner = value.data[key].data or {} if key in value.data else {}
    return {name: Value({}, each.range) if each.data is None else each for name, each in inner.items()}


def changed(mapping: Value, values: dict[str, Value | None]) -> Value:
    """A mapping with other values. None removes a key."""
    data = {key: each for key, each in (mapping.data | values).items() if each is not None}
    return type(mapping)(data, mapping.range, mapping.keys)


def without(base: Value, tags: Iterable[Tag], found: list[Diagnostic]) -> Value:
    """An earlier value, less what the tags of a later file remove or replace."""
    for tag in tags:
        base = _without(base, tag.keys, tag, found)
    return base


def _without(base: Value, keys: tuple[str, ...], tag: Tag, found: list[Diagnostic]) -> Value:
    key, inner_keys = keys[0], keys[1:]
    if not isinstance(base.data, dict) or key not in base.data:
        return base
    if inner_keys:
        return changed(base, {key: _without(base.data[key], inner_keys, tag, found)})
    if tag.is_reset and isinstance(base, Listed):
        advice = "write the earlier entries as one mapping, or replace all of them with !override"
        found.append(
            ignored_tag(tag.place, "the earlier entries are a list, or come from several places", advice)
        )
    return changed(base, {key: None})


def merged(base: Value, over: Value, key: str = "", parent: str = "") -> Value:
    """A value of an earlier file, with that of a later one. `key` is theirs, and `parent` the one above that."""
    is_name = parent in SECTIONS
    if parent in _ASSIGNMENTS:
        return _reassigned(base, over)
    if not is_name and (key in _COMMANDS or parent == "actions"):
        return over
    if over.data is None:
        return base
    if isinstance(base.data, list) and isinstance(over.data, list):
        return _unique(key, Value(base.data + over.data, over.range))
    if not (isinstance(base.data, dict) and isinstance(over.data, dict)):
        return over
    key = "" if is_name else key
    if key == "logging" and len({each.plain().get("driver") for each in (base, over)} - {None}) > 1:
        # the options of one driver mean nothing to another
        return over
    both = {
        name: merged(base.data[name], each, name, key)
        for name, each in over.data.items()
        if name in base.data
    }
    kind = Listed if key in _ASSIGNMENTS else Value
    return kind(base.data | over.data | both, over.range, base.keys | over.keys)


def _reassigned(earlier: Value, later: Value) -> Value:
    history = (text for each in (earlier, later) for text in getattr(each, "history", [repr(each.plain())]))
    return _Reassigned(later.data, later.range, later.keys, tuple(dict.fromkeys(history)))


def _unique(key: str, entries: Value) -> Value:
    """An entry replaces the earlier one with the same identity, at the place of that."""
    kept: dict[object, Value] = {}
    for entry in entries.data:
        identity = _identity(key, entry)
        kept[identity] = _reassigned(kept[identity], entry) if identity in kept and key in _KEYED else entry
    return Value(list(kept.values()), entries.range)


def _identity(key: str, entry: Value) -> object:
    plain = entry.plain()
    match key if isinstance(plain, dict) else "":
        case "volumes" | "devices" | "secrets" | "configs":
            name = plain.get("target") or plain.get("source")
            return os.path.join("/run/secrets" if key == "secrets" else "/", str(name))
        case "env_file":
            return plain["spelling"]
        case "route":
            return (plain.get("host") or "").lower(), plain.get("path") or "/"
        case "ports":
            address, protocol = plain.get("host_ip") or "0.0.0.0", plain.get("protocol") or "tcp"
            return address, plain.get("published") or "", plain.get("target"), protocol
    return repr(plain)


def settled(value: Value, found: list[Diagnostic], key: str = "") -> Value:
    """A file as later ones meet it: without replaced entries, and `Listed` only where Compose keeps a list."""
    if isinstance(value, _Reassigned):
        if value.history[-1] != repr(value.plain()):
            message = (
                "encamp takes this entry, but Compose ignores one that repeats an earlier one word for word"
            )
            advice = "replace all earlier entries with !override"
            found.append(warning(message, value.range, suggestion=advice))
        return Value(value.data, value.range, value.keys)
    if isinstance(value.data, list):
        listed = _unique(key, value) if key in _KEYED else value
        return Value([settled(each, found) for each in listed.data], value.range)
    if not isinstance(value.data, dict):
        return value
    data = {name: settled(each, found, "" if key in SECTIONS else name) for name, each in value.data.items()}
    return (type(value) if key in _ASSIGNMENTS else Value)(data, value.range, value.keys)


def without_nulls(value: Value, found: list[Diagnostic], key: str = "") -> Value:
    """Null stays only where it declares a name."""
    if isinstance(value.data, list):
        return Value([without_nulls(each, found) for each in value.data], value.range)
    if not isinstance(value.data, dict):
        return value
    found = [] if key in _OPEN else found
    data = {}
    for name, each in value.data.items():
        if each.data is not None or key in _NAMES or name in _PROTECTIONS:
            data[name] = without_nulls(each, found, "" if key in _NAMES else name)
        elif name not in (*_NULLABLE, "x-encamp"):
            place = value.keys.get(name, each.range)
            found.append(
                warning(f"Compose refuses {name} without a value", place, suggestion="remove the key")
            )
    return type(value)(data, value.range, value.keys)
