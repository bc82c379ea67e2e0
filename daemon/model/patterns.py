"""Patterns that users write: RE2 expressions, and those of policies, in which `*` matches any text. Pure."""

from typing import Any

lazy import re2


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


def compile_re2(pattern: str | bytes, **settings: Any) -> Any:
    """`settings`: fields of `re2.Options`. Raises: ValueError, with the library's reason."""
    options = re2.Options()
    for name, value in {"log_errors": False, **settings}.items():
        setattr(options, name, value)
    try:
        return re2.compile(pattern, options)
    except re2.error as failure:
        reason = failure.args[0] if failure.args else failure
        raise ValueError(reason.decode(errors="replace") if isinstance(reason, bytes) else reason) from None
