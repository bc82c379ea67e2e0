"""Functions about lists and maps from the library sprig."""

from copy import deepcopy
from typing import Any

from daemon.template.calls import Functions
from daemon.template.functions.maps import merged
from daemon.template.functions.text import in_, join
from daemon.template.show import plain
from daemon.template.values import Ints, Strings, identity, in_order, truth, type_name

_ITEMS_MAX = 1_000_000


def _list(value: Any) -> list[Any]:
    if isinstance(value, list):
        return value
    raise ValueError(f"a list is needed, not {type_name(value)}")


def _some(value: list[Any], found: list[Any]) -> list[Any]:
    """Some items of a list, in a list of its kind."""
    return type(value)(found) if isinstance(value, Strings | Ints) else found


def list_(*values: Any) -> list[Any]:
    return list(values)


def first(value: Any) -> Any:
    return next(iter(_list(value)), None)


def last(value: Any) -> Any:
    return next(reversed(_list(value)), None)


def rest(value: Any) -> Any:
    return _some(value, _list(value)[1:])


def initial(value: Any) -> Any:
    return _some(value, _list(value)[:-1])


def reverse(value: Any) -> Any:
    return _some(value, _list(value)[::-1])


def append(value: Any, new: Any) -> list[Any]:
    return [*_list(value), new]


def prepend(value: Any, new: Any) -> list[Any]:
    return [new, *_list(value)]


def concat(*values: Any) -> list[Any]:
    return [each for value in values for each in _list(value)]


def uniq(value: Any) -> list[Any]:
    return list({identity(each): each for each in _list(value)}.values())


def has(wanted: Any, value: Any) -> bool:
    return value is not None and in_(_list(value), wanted)


def without(value: Any, *unwanted: Any) -> list[Any]:
    left_out = set(map(identity, unwanted))
    return [each for each in _list(value) if identity(each) not in left_out]


def compact(value: Any) -> list[Any]:
    return [each for each in _list(value) if truth(each)]


def chunk(size: int, value: Any) -> list[Any]:
    items = _list(value)
    if size < 1:
        raise ValueError("the size of a chunk is 1 at least")
    return [items[at : at + size] for at in range(0, len(items), size)]


def slice_(value: Any, *bounds: Any) -> Any:
    start, end = [*bounds, *(0, len(_list(value)))[len(bounds) :]][:2]
    return _some(value, _list(value)[int(start) : int(end)])


def sort_alpha(value: Any) -> Strings:
    return Strings(sorted(to_strings(value)))


def to_strings(value: Any) -> Strings:
    values = value if isinstance(value, list) else [value]
    return Strings(plain(each) for each in values if each is not None)


def join_any(separator: str, value: Any) -> str:
    return join(separator, to_strings(value))


def until(count: int) -> Ints:
    return until_step(0, count, 1 if count >= 0 else -1)


def until_step(start: int, stop: int, step: int) -> Ints:
    numbers = range(start, stop, step) if step else range(0)
    if len(numbers) > _ITEMS_MAX:
        raise ValueError(f"a list of more than {_ITEMS_MAX:,} numbers")
    return Ints(numbers)


def seq(*bounds: Any) -> str:
    """As the command seq: up to a number, between two, or with a step between them."""
    if not 1 <= len(bounds) <= 3 or not all(type(each) is int for each in bounds):
        return ""
    start, end = (1, bounds[0]) if len(bounds) == 1 else (bounds[0], bounds[-1])
    step = bounds[1] if len(bounds) == 3 else 1 if end >= start else -1
    numbers = until_step(start, end + (1 if step > 0 else -1), step)
    return " ".join(map(str, numbers))


# maps


def dict_(*pairs: Any) -> dict[str, Any]:
    """Keys and values in turn. A last key without a value has ""."""
    values = [*pairs, ""] if len(pairs) % 2 else pairs
    return {plain(key): value for key, value in zip(values[::2], values[1::2], strict=True)}


def get(table: dict[str, Any], key: str) -> Any:
    return table.get(key, "")


def set_(table: dict[str, Any], key: str, value: Any) -> dict[str, Any]:
    table[key] = value
    return table


def unset(table: dict[str, Any], key: str) -> dict[str, Any]:
    table.pop(key, None)
    return table


def has_key(table: dict[str, Any], key: str) -> bool:
    return key in table


def pluck(key: str, *tables: Any) -> list[Any]:
    return [table[key] for table in tables if key in table]


def keys(*tables: Any) -> Strings:
    return Strings(key for table in tables for key in in_order(table))


def values(table: dict[str, Any]) -> list[Any]:
    return [table[key] for key in in_order(table)]


def pick(table: dict[str, Any], *names: str) -> dict[str, Any]:
    return {key: value for key, value in table.items() if key in names}


def omit(table: dict[str, Any], *names: str) -> dict[str, Any]:
    return {key: value for key, value in table.items() if key not in names}


def merge(table: dict[str, Any], *others: Any) -> dict[str, Any]:
    """Into the first, whose values stay."""
    for other in others:
        found = merged(other, table)
        table.clear()
        table.update(found)
    return table


def merge_overwrite(table: dict[str, Any], *others: Any) -> dict[str, Any]:
    """Into the first, and the last value wins."""
    for other in others:
        table.update(merged(table, other))
    return table


def dig(*words: Any) -> Any:
    """Keys that lead into a map, what to take if there is nothing, and the map."""
    if len(words) < 3:
        raise ValueError("dig takes keys, a default and a map")
    *path, default, value = words
    for key in path:
        if not isinstance(value, dict) or key not in value:
            return default
        value = value[key]
    return value


def deep_copy(value: Any) -> Any:
    return deepcopy(value)


FUNCTIONS: Functions = {
    "list": list_, "tuple": list_, "first": first, "last": last, "rest": rest, "initial": initial,
    "reverse": reverse, "append": append, "push": append, "prepend": prepend, "concat": concat, "uniq": uniq,
    "has": has, "without": without, "compact": compact, "chunk": chunk, "slice": slice_,
    "sortAlpha": sort_alpha, "toStrings": to_strings, "join": join_any, "until": until,
    "untilStep": until_step, "seq": seq, "dict": dict_, "get": get, "set": set_, "unset": unset,
    "hasKey": has_key, "pluck": pluck, "keys": keys, "values": values, "pick": pick, "omit": omit,
    "merge": merge, "mergeOverwrite": merge_overwrite, "dig": dig, "deepCopy": deep_copy,
}  # fmt: skip
