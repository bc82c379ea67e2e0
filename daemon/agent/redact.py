"""Redacts possible secrets in an agent's configuration before it is displayed. Pure.

Theory: the only free-form strings are the settings of plugins. Those of built-in plugins are redacted by their names.
The meaning of other plugins' settings is unknown, so all their strings are redacted.
"""

import re
from typing import Any

REDACTED = "(hidden)"
_BUILT_IN = frozenset({"raw_exec", "exec", "java", "docker", "podman", "mock_driver"})
_SECRET = re.compile(r"pass|secret|token|credential|private|auth$|key$", re.IGNORECASE)


def redact_plugins(plugins: dict[str, dict[str, Any]]) -> dict[str, Any]:
    """The plugins' settings without secrets."""
    return {name: _redact(settings, everything=name not in _BUILT_IN) for name, settings in plugins.items()}


def _redact(value: Any, *, everything: bool) -> Any:
    if isinstance(value, dict):
        return {
            key: _redact(each, everything=everything or (_is_text(each) and bool(_SECRET.search(str(key)))))
            for key, each in value.items()
        }
    if isinstance(value, list | tuple):
        return [_redact(each, everything=everything) for each in value]
    return REDACTED if everything and isinstance(value, str) and value else value


def _is_text(value: Any) -> bool:
    return isinstance(value, str) or (
        isinstance(value, list | tuple) and all(isinstance(each, str) for each in value)
    )
