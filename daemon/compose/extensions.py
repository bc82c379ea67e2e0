"""Finds settings for encamp in places where nothing reads them. Pure.

Theory: Compose allows any key that begins with `x-`, so a misplaced `x-encamp` would silently ask for a backup
or a password in vain.
"""

from collections.abc import Iterator

from daemon.compose.yaml_text import Document
from daemon.jobspec.body import Value
from daemon.jobspec.diagnostics import Diagnostic, error

KEY = "x-encamp"
#: the keys in these are the user's own words.
_FREE = ("environment", "labels", "args")


def misplaced_settings(document: Document) -> Iterator[Diagnostic]:
    """An error for each key that looks like `x-encamp`, has no meaning, and defines no anchor."""
    return _misplaced(document, document.value, ())


def _misplaced(document: Document, value: Value, above: tuple[str, ...]) -> Iterator[Diagnostic]:
    if isinstance(value.data, list):
        for each in value.data:
            yield from _misplaced(document, each, (*above, ""))
    if not isinstance(value.data, dict):
        return
    has_settings = not above or (len(above) == 2 and above[0] == "services")
    is_name = len(above) == 1 and above != (KEY,)
    for key, inner in value.data.items():
        if is_name or (key == KEY and has_settings) or not (key.startswith("x-") or key in _FREE):
            yield from _misplaced(document, inner, (*above, key))
        elif _looks_like_ours(key.lower()) and value.keys[key] not in document.anchoring:
            advice = f"write `{KEY}:` at the top level or in a service, and the settings below it"
            yield error(f'the key "{key}" has no meaning here', value.keys[key], suggestion=advice)


def _looks_like_ours(typed: str) -> bool:
    """Whether it begins with the key, or has one letter missing, added, replaced or misplaced."""

    def shortened(text: str) -> set[str]:
        return {text, *(text[:at] + text[at + 1 :] for at in range(len(text)))}

    if typed.startswith(KEY):
        return True
    return abs(len(typed) - len(KEY)) <= 1 and not shortened(typed).isdisjoint(shortened(KEY))
