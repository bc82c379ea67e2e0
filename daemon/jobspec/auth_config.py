"""Reads and writes the JSON configuration of an auth method. Pure.

As in Nomad, the case of keys does not matter. An unknown key is an error: a misspelt `BoundAudiences` would accept more
tokens than its author wanted.
"""

import json
from typing import Any

import msgspec

from daemon.jobspec.diagnostics import nearest
from daemon.model.base import to_plain
from daemon.model.errors import InvalidInput
from daemon.model.security.login import AuthConfig, AuthMethod
from plugins.durations import format_duration, parse_duration

_FIELDS = {field.encode_name.lower(): field for field in msgspec.structs.fields(AuthConfig)}


def read_config(text: str) -> AuthConfig:
    """Raises: InvalidInput, which does not repeat values."""
    try:
        given = json.loads(text)
        if not isinstance(given, dict):
            raise ValueError("expected a JSON object")
        values = {}
        for key, value in given.items():
            if value is None:
                continue
            if (field := _FIELDS.get(key.lower())) is None:
                advice = nearest(key, [each.encode_name for each in _FIELDS.values()])
                raise ValueError(
                    f"the key {key[:60]!r} is not supported; {advice or 'see `encamp help login`'}"
                )
            if isinstance(value, str) and field.name.endswith("_ns"):
                value = parse_duration(value or "0s")
            elif isinstance(value, str) and field.default == ():
                value = [value] if value else []
            values[field.encode_name] = value
        return msgspec.convert(values, AuthConfig)
    except (ValueError, msgspec.ValidationError, RecursionError) as error:
        raise InvalidInput(f"the configuration of the auth method cannot be read: {error}") from None


def plain_method(method: AuthMethod) -> dict[str, Any]:
    """A method for JSON, with its durations as text."""
    plain: dict[str, Any] = to_plain(method) | {"MaxTokenTTL": format_duration(method.max_token_ttl_ns)}
    for field in _FIELDS.values():
        if field.name.endswith("_ns"):
            plain["Config"][field.encode_name] = format_duration(getattr(method.config, field.name))
    return plain
