"""Patterns in which `*` matches any text, as policies and namespaces have them. Pure."""

from __future__ import annotations


def matches(pattern: str, name: str) -> bool:
    """Whether a name matches a pattern, which need not have a star."""
    return matches_parts(pattern.split("*"), name)


def matches_parts(parts: list[str], name: str) -> bool:
    """Whether a name matches a pattern that was split at its stars. A regular expression could take exponential
    time."""
    if len(parts) == 1:
        return name == parts[0]
    at, end = len(parts[0]), len(name) - len(parts[-1])
    if at > end or not name.startswith(parts[0]) or not name.endswith(parts[-1]):
        return False
    for part in parts[1:-1]:
        at = name.find(part, at, end)
        if at < 0:
            return False
        at += len(part)
    return True
