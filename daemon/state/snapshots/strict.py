"""Strict decoding of log entries and snapshot rows: unknown data is refused, never dropped. Pure.

Theory: normal decoding is lenient, because RPC and HTTP input may be of a newer version. In the log, a field that is
silently dropped would make the states of two servers differ. Data of this version encodes to the same bytes again,
which is quick to check. If the bytes differ, the fields are compared. A field that was not written is fine, and so is
one that was written with its default value. An unknown field is refused, unless it is empty: then it is from a newer
version, and not in use yet (daemon/state/commands/base.py).
"""

from typing import Any

from daemon.model.base import decode, encode, to_plain
from daemon.model.errors import InvalidInput


def decode_strict[T](data: bytes, type_: type[T]) -> T:
    """Read msgpack bytes as `type_`.

    Raises: InvalidInput, naming the first field that is unknown.
    """
    value = decode(data, type_)
    if encode(value) != data:
        unknown = _unknown(decode(data, object), to_plain(value), "")
        if unknown:
            name = getattr(type_, "__name__", str(type_))
            raise InvalidInput(f"a {name} has what this version does not know: {unknown}", field=unknown)
    return value


def _unknown(stored: Any, known: Any, path: str) -> str:
    """Path of the first thing in `stored` that `known` lacks, or ""."""
    if isinstance(stored, dict) and isinstance(known, dict):
        for key, value in stored.items():
            if key not in known:
                if value:
                    return f"{path}.{key}"
                continue
            found = _unknown(value, known[key], f"{path}.{key}")
            if found:
                return found
        return ""
    if isinstance(stored, list) and isinstance(known, list):
        if len(stored) > len(known):
            return f"{path}[{len(known)}]"
        for number, (value, other) in enumerate(zip(stored, known, strict=False)):
            found = _unknown(value, other, f"{path}[{number}]")
            if found:
                return found
        return ""
    return "" if stored == known else path
