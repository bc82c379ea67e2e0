"""Whether arguments fit a function. Its annotations say what it takes."""

import inspect
from annotationlib import Format
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any, NamedTuple

from daemon.template.faults import TemplateFault
from daemon.template.values import NOTHING, Strings, as_text, type_name

Functions = Mapping[str, Callable[..., Any]]

#: annotation -> its name in errors, and the exact type. `None` fits lists and maps, which are then empty.
_TYPES: dict[str, tuple[str, type]] = {
    "str": ("a string", str),
    "int": ("an int", int),
    "float": ("a float", float),
    "bool": ("a bool", bool),
    "Strings": ("a list of strings", Strings),
    "list[Any]": ("a list of anything", list),
    "dict[str, Any]": ("a map", dict),
}


class Signature(NamedTuple):
    """The annotations of the parameters. `rest`: of any number of further ones."""

    wants: tuple[str, ...]
    rest: str | None

    def of(self, at: int) -> str:
        """The annotation of an argument."""
        return self.wants[at] if at < len(self.wants) else self.rest or "Any"

    def check_count(self, name: str, count: int) -> None:
        """Raises: TemplateFault."""
        wanted = len(self.wants)
        if count < wanted or (count > wanted and self.rest is None):
            least = "at least " if self.rest is not None else ""
            raise TemplateFault("arg-count", f"{name} takes {least}{wanted} arguments, not {count}")


def signature(call: Callable[..., Any]) -> Signature:
    """What a function takes."""
    plain = getattr(call, "__func__", call)
    return _signature(plain, plain is not call)


# bounded, because methods of values are new closures in each render
@lru_cache(1024)
def _signature(call: Callable[..., Any], is_method: bool) -> Signature:
    parameters = list(inspect.signature(call, annotation_format=Format.STRING).parameters.values())[
        is_method:
    ]
    return Signature(
        tuple(str(each.annotation) for each in parameters if each.kind is not each.VAR_POSITIONAL),
        next((str(each.annotation) for each in parameters if each.kind is each.VAR_POSITIONAL), None),
    )


def fit(want: str, value: Any) -> Any:
    """The value as the function gets it. Raises: TemplateFault."""
    value = None if value is NOTHING else value
    if want not in _TYPES:
        return value
    name, exact = _TYPES[want]
    if type(value) is exact:
        return value
    if exact is str and type(text := as_text(value)) is str:
        return text
    if value is None and exact in (list, dict, Strings):
        return exact()
    raise TemplateFault("arg-type", f"{name} is needed here, not {type_name(value)}")


def fit_constant(want: str, value: complex) -> Any:
    """Like `fit`, for a number that stands in the template: it takes the type that is wanted."""
    if want == "int" and isinstance(value, float) and value.is_integer():
        return int(value)
    return float(value) if want == "float" and isinstance(value, int) else fit(want, value)
