"""The reference of the functions of job files and of templates. Pure."""

import inspect
from collections.abc import Callable, Iterator
from typing import Any

from daemon.cli.reference.entries import Entry, Section
from daemon.jobspec.hcl.functions import registry
from daemon.template import render
from daemon.template.functions.descriptions import DESCRIPTIONS

_SUBJECTS = {"formats": "Formatting", "encoding": "Encodings and hashes", "network": "IP networks"}
#: the evaluator has these itself, because they take expressions or types and not values.
_SPECIAL = [
    Entry("can(expression)", "Whether the expression can be evaluated without an error."),
    Entry("try(expressions...)", "The value of the first expression that has no error."),
    Entry("convert(value, type)", "The value, converted to a type such as `list(string)`."),
]


def hcl() -> Iterator[Section]:
    """One section for each module with functions."""
    registry.load_all()
    found: dict[str, list[Entry]] = {}
    for name, function in sorted(registry.REGISTRY.items()):
        arguments = ", ".join(f"{each.name}{more}" for each, more in _parameters(function.run))
        doc = " ".join((inspect.getdoc(function.run) or "").split())
        found.setdefault(function.run.__module__.rpartition(".")[2], []).append(
            Entry(f"{name}({arguments})", doc)
        )
    for module, entries in sorted(found.items()):
        yield Section(_SUBJECTS.get(module, module.capitalize()), "", entries, ("hcl",))
    yield Section("Errors and types", "", _SPECIAL, ("hcl",))


def template() -> Iterator[Section]:
    """One section for each subject."""
    listed = set()
    for subject, described in DESCRIPTIONS.items():
        entries = [Entry(_usage(name), doc) for names, doc in described.items() for name in names.split(", ")]
        listed |= {each.name.split()[0] for each in entries}
        yield Section(subject, "", entries, ("templates",))
    plain = {name: f"sprig_{name[10].lower()}{name[11:]}" for name in render.MUST_FORMS}
    entries = [Entry(_usage(name), f"The same as `{plain[name]}`.") for name in sorted(plain.keys() - listed)]
    yield Section("Sprig's must forms", "", entries, ("templates",))


def _usage(name: str) -> str:
    """The name with the arguments, unless it has them already."""
    if " " in name or name not in render.SIGNATURES:
        return name
    parameters = _parameters(render.SIGNATURES[name])
    return " ".join(
        [name, *(f"{each.name.upper()}{more}" for each, more in parameters if each.name != "self")]
    )


def _parameters(function: Callable[..., Any]) -> Iterator[tuple[inspect.Parameter, str]]:
    """Each parameter that callers give, and "..." if it takes any number of values or "?" if it is optional."""
    for each in inspect.signature(function).parameters.values():
        if each.kind is each.VAR_POSITIONAL:
            yield each, "..."
        elif each.kind is not each.KEYWORD_ONLY and each.name != "folder":
            yield each, "" if each.default is each.empty else "?"
