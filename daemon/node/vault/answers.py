"""Reads Vault's answers: their leases, and the values that must not appear in events. Pure.

Limits: an answer has at most `BYTES_MAX` bytes, and is nested at most `DEPTH_MAX` deep.
"""

import json
from collections.abc import Iterator
from typing import Any

from daemon.node.vault.core import Failure, Fetched, Lease

BYTES_MAX = 2 << 20
DEPTH_MAX = 64
#: longer durations count as a century, and times beyond the year 9999 as none.
_DURATION_MAX_S, _TIME_MAX_S = 3.2e9, 2.6e11


class Numeral(str):
    """A number of JSON as it was written: 1.10 is a version."""


def parse(text: str | bytes) -> dict[str, Any]:
    """The JSON object of an answer. Raises: Failure."""
    try:
        found = json.loads(text, parse_int=Numeral, parse_float=Numeral, parse_constant=Numeral)
    except ValueError, RecursionError:
        found = None
    level: list[Any] = [found] if isinstance(found, dict) else []
    for _ in range(DEPTH_MAX if level else 0):
        inner = (member for each in level for member in (each.values() if isinstance(each, dict) else each))
        level = [each for each in inner if isinstance(each, dict | list)]
        if not level:
            return found  # type: ignore[no-any-return]
    raise Failure(0, f"Vault's response is not a JSON object of at most {DEPTH_MAX} levels")


def written(value: Any) -> str:
    """A value of `parse` as text: a string as it is, and anything else in JSON."""
    return str(value) if isinstance(value, str) else _json(value)


def _json(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ",".join(f"{_json(key)}:{_json(each)}" for key, each in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(_json, value)) + "]"
    return str(value) if isinstance(value, Numeral) else json.dumps(value, ensure_ascii=False)


def member(answer: dict[str, Any], key: str) -> dict[str, Any]:
    """An object within an object; {} if there is none."""
    found = answer.get(key)
    return found if isinstance(found, dict) else {}


def seconds(value: Any) -> float:
    """A duration or a time; 0 for anything that is none."""
    number = float(value) if isinstance(value, Numeral) else 0.0
    return number if 0 < number <= _TIME_MAX_S else 0.0


def lease_of(answer: dict[str, Any], key: str = "lease_id") -> Lease:
    """The lease of an answer, or with the key `client_token` the token of its `auth`."""
    named = answer.get(key)
    return Lease(
        id=named if type(named) is str else "",
        duration_s=min(seconds(answer.get("lease_duration")), _DURATION_MAX_S),
        is_renewable=answer.get("renewable") is True,
    )


def fetched(text: str, wall_s: float) -> Fetched:
    """A secret with its timing. `wall_s`: the time of day. Raises: Failure."""
    answer = parse(text)
    data, auth = member(answer, "data"), member(answer, "auth")
    if auth:
        return Fetched(text=text, lease=Lease(duration_s=lease_of(auth).duration_s), is_token=True)
    expires_s = seconds(data.get("expiration")) if "certificate" in data else 0.0
    rotates = "rotation_period" in data or "rotation_schedule" in data
    return Fetched(
        text=text,
        lease=lease_of(answer),
        # a certificate that seems to have expired already comes from a machine with another time
        expires_in_s=expires_s - wall_s if expires_s > wall_s else None,
        rotates_in_s=seconds(data.get("ttl")) if rotates and "ttl" in data else None,
    )


def values(text: str) -> set[str]:
    """All secret values of an answer."""
    answer = parse(text)
    data = member(answer, "data")
    is_versioned = data.keys() == {"data", "metadata"}
    return {
        *_leaves(data["data"] if is_versioned else data),
        *_leaves(member(answer, "auth").get("client_token")),
    }


def _leaves(value: Any) -> Iterator[str]:
    if isinstance(value, dict | list):
        for each in value.values() if isinstance(value, dict) else value:
            yield from _leaves(each)
    elif isinstance(value, str):
        yield str(value)
