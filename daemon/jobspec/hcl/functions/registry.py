"""The table of functions. The decorator `function` fills it. Pure."""

import importlib
from collections.abc import Callable
from typing import Any

from msgspec import Struct

from daemon.jobspec.hcl.convert import to_bool, to_int, to_list, to_map, to_number, to_text

#: how to convert an argument of each kind.
CONVERT: dict[str, Callable[[Any], Any]] = {
    "string": to_text,
    "number": to_number,
    "int": to_int,
    "bool": to_bool,
    "list": to_list,
    "map": to_map,
    "any": lambda value: value,
}

_MODULES = ("numbers", "strings", "formats", "collections", "encoding", "network", "times", "files")


class Function(Struct, frozen=True):
    """A function and its signature.

    `params`: kinds of the parameters. `rest`: the kind of any further arguments. `least`: how many arguments are
    required.
    """

    run: Callable[..., Any]
    params: tuple[str, ...]
    rest: str | None
    least: int
    reads_files: bool


REGISTRY: dict[str, Function] = {}


def function[F: Callable[..., Any]](
    name: str, *params: str, rest: str | None = None, least: int | None = None, reads_files: bool = False
) -> Callable[[F], F]:
    """Register the decorated function. It must raise ValueError, with a reason, when it fails."""

    def register(run: F) -> F:
        needed = len(params) if least is None else least
        REGISTRY[name] = Function(run, params, rest, needed, reads_files)
        return run

    return register


def load_all() -> None:
    """Import all modules with functions."""
    for module in _MODULES:
        importlib.import_module(f"daemon.jobspec.hcl.functions.{module}")
