"""Checks whether the methods of a plugin's class can be called as encamp calls them."""

import inspect
from annotationlib import Format
from collections.abc import Callable


def signature_of(function: Callable[..., object]) -> inspect.Signature:
    """The signature, with its annotations as text: a plugin may import their names for type checkers only."""
    return inspect.signature(function, annotation_format=Format.STRING)


def check_methods(kind: type, base: type) -> str:
    """What is wrong with the methods that a class defines in place of those of its base, as the end of a sentence;
    "" when nothing is."""
    abstract = sorted(getattr(kind, "__abstractmethods__", ()))
    if abstract:
        return f"has no method `{abstract[0]}`"
    for name, wanted in vars(base).items():
        found = getattr(kind, name)
        if name.startswith("_") or not inspect.isfunction(wanted) or found is wanted:
            continue
        if not callable(found):
            return f"has a `{name}` that is not a method"
        parameters = list(signature_of(wanted).parameters.values())
        named = {each.name: None for each in parameters if each.kind is each.KEYWORD_ONLY}
        given = [None] * (len(parameters) - len(named))
        try:
            signature_of(found).bind(*given, **named)
        except TypeError:
            return f"has a method `{name}{signature_of(found)}`; it is called as `{name}{_shown(parameters)}`"
    return ""


def _shown(parameters: list[inspect.Parameter]) -> str:
    return f"({', '.join(each.name for each in parameters)})"
