"""Blanks what may be secret in an agent's configuration, before anybody is shown it. Pure.

Theory: the only free texts are the settings of plugins. Those of encamp's own plugins are known, and judged by their
names. What the settings of others mean is not known, so that all their texts are blanked.
"""

from __future__ import annotations

import re
from typing import Any

HIDDEN = "(hidden)"
_OWN = frozenset({"raw_exec", "exec", "java", "docker", "podman", "mock_driver"})
_SECRET = re.compile(r"pass|secret|token|credential|private|auth$|key$", re.IGNORECASE)


def blank_plugins(plugins: dict[str, dict[str, Any]]) -> dict[str, Any]:
    """The plugins' settings without secrets."""
    return {name: _blank(settings, everything=name not in _OWN) for name, settings in plugins.items()}


def _blank(value: Any, *, everything: bool) -> Any:
    if isinstance(value, dict):
        return {
            key: _blank(each, everything=everything or (_is_text(each) and bool(_SECRET.search(str(key)))))
            for key, each in value.items()
        }
    if isinstance(value, list | tuple):
        return [_blank(each, everything=everything) for each in value]
    return HIDDEN if everything and isinstance(value, str) and value else value


def _is_text(value: Any) -> bool:
    return isinstance(value, str) or (
        isinstance(value, list | tuple) and all(isinstance(each, str) for each in value)
    )
