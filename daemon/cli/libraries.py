"""Imports click and msgspec without the modules that they import for features which most commands do not use.

Theory: those modules would take a fifth of the time of a short command. While the two libraries load, a placeholder
stands in `sys.modules` for each of them. It imports the real module when something is first asked of it that it does
not have. Afterwards `sys.modules` has no placeholders, so later imports get the real modules.
"""

from __future__ import annotations

import os
import sys
from importlib import import_module
from types import ModuleType
from typing import Any

#: module -> what its placeholder has itself.
DEFERRED: dict[str, dict[str, Any]] = {
    "inspect": {},
    "textwrap": {},
    "msgspec.inspect": {},
    "msgspec.toml": {},
    "msgspec.yaml": {},
    # click asks for translations of its messages, but comes with none
    "gettext": {"gettext": str, "ngettext": lambda one, many, count: one if count == 1 else many},
    # before Python 3.12, the module defines all its classes in Python, and then replaces them with these
    "datetime": {
        name: each for name, each in vars(import_module("_datetime")).items() if not name.startswith("_")
    },
    # all that `uuid` asks while it is imported
    "platform": {"system": lambda: os.uname().sysname},
}
#: msgspec does without it in the versions of Python that encamp supports.
OPTIONAL = "typing_extensions"


class _Placeholder(ModuleType):
    def __init__(self, name: str, known: dict[str, Any]) -> None:
        super().__init__(name)
        vars(self).update(known)

    def __getattr__(self, name: str) -> Any:
        if name == "__path__":  # `from ... import` asks for it, and none of these is a package
            raise AttributeError(name)
        if sys.modules.get(self.__name__) is self:
            del sys.modules[self.__name__]
        return getattr(import_module(self.__name__), name)


def load() -> None:
    """Import both libraries. Call it before other threads exist."""
    modules: dict[str, Any] = sys.modules
    stand_ins = {name: _Placeholder(name, known) for name, known in DEFERRED.items()} | {OPTIONAL: None}
    for name, stand_in in stand_ins.items():
        modules.setdefault(name, stand_in)
    try:
        import_module("click")
        import_module("msgspec")
    finally:
        for name, stand_in in stand_ins.items():
            if name in modules and modules[name] is stand_in:
                del modules[name]
