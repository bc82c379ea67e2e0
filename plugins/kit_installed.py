"""The conformance kit for one installed driver. pytest collects this file for `--encamp-driver NAME`."""

import os
from typing import Any

from plugins import packages
from plugins.driver import Driver
from plugins.kit import DriverContract, ShellContract
from plugins.manager import PluginManager
from plugins.pytest_option import WANTED


def contract_of(name: str) -> type[DriverContract]:
    """The tests for a driver: those that it names itself, or those for drivers that run a command.

    Raises: LookupError with what to do.
    """
    if folder := packages.folder_of(name):
        packages.activate(folder)
    plugins = PluginManager()
    failures = plugins.load_all()
    kind: type[Driver] | None = plugins.drivers().get(name)
    if kind is None:
        why = "; ".join(failures.values()) or f"there are: {', '.join(plugins.drivers())}"
        raise LookupError(f"no driver {name!r} is installed ({why})")
    own: Any = getattr(kind, "contract", None)
    if own is None and not {"command", "args"} <= set(kind.task_config.__struct_encode_fields__):
        raise LookupError(
            f"driver {name!r} has no `command` and `args`, so the kit does not know what to run: "
            "define the scenarios in a subclass of `encamp.DriverContract`, and set the driver's "
            "`contract` to it"
        )
    base: type[DriverContract] = own or ShellContract
    return type("TestDriver", (base,), {"driver_class": kind, "__module__": __name__})


if WANTED in os.environ:
    TestDriver = contract_of(os.environ[WANTED])
