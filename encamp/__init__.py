"""The public face of encamp: the version, and all that the author of a plugin needs.

Import from here only; everything else may move. A plugin has hooks, marked with `hookimpl`, that return its classes:

    encamp_drivers() -> list[type[Driver]]
    encamp_fingerprinters() -> list[type[Fingerprinter]]
    encamp_devices() -> list[type[DevicePlugin]]

`encamp plugin new NAME` writes a package to begin with, and `encamp help drivers` shows the manual. The docstrings have
the rules and the fields; `help('encamp.Driver')` shows one class. What belongs together:

    a driver that starts processes   ProcessDriver, Command, Cache
    any other driver                 Driver, Capabilities, DriverContext, Fingerprint, TaskHandle, ExitResult,
                                     TaskStats, DriverEvent, ExecIO, LogWriter
    what a driver gets for a task    TaskConfig, Limits, PortMapping, TaskNetwork, Mount, LogConfig, decode
    errors                           DriverError, TaskNotFound, ConfigError
    tests of a driver                DriverContract, ShellContract
    a fingerprinter                  Fingerprinter, ProbeContext, ProbeResult, NodeResources
    a device plugin                  DevicePlugin, DeviceContext, DeviceGroup, Device, Reservation, DeviceNode,
                                     DeviceStats, Figure
"""

from importlib import import_module
from typing import TYPE_CHECKING

from plugins.common import DriverError, ExitResult, TaskNotFound
from plugins.spec import hookimpl

if TYPE_CHECKING:
    from plugins.cache import Cache
    from plugins.configblock import decode
    from plugins.device import (
        Device,
        DeviceContext,
        DeviceGroup,
        DeviceNode,
        DevicePlugin,
        DeviceStats,
        Figure,
        Reservation,
    )
    from plugins.driver import (
        Capabilities,
        ConfigError,
        Driver,
        DriverContext,
        DriverEvent,
        ExecIO,
        Fingerprint,
        Limits,
        LogConfig,
        Mount,
        PortMapping,
        TaskConfig,
        TaskHandle,
        TaskNetwork,
        TaskStats,
    )
    from plugins.fingerprint.base import Fingerprinter, NodeResources, ProbeContext, ProbeResult
    from plugins.kit import DriverContract, ShellContract
    from plugins.logs.writer import LogWriter
    from plugins.process_driver import Command, ProcessDriver

__version__ = "0.7.0"

__all__ = [
    "Cache",
    "Capabilities",
    "Command",
    "ConfigError",
    "Device",
    "DeviceContext",
    "DeviceGroup",
    "DeviceNode",
    "DevicePlugin",
    "DeviceStats",
    "Driver",
    "DriverContext",
    "DriverContract",
    "DriverError",
    "DriverEvent",
    "ExecIO",
    "ExitResult",
    "Figure",
    "Fingerprint",
    "Fingerprinter",
    "Limits",
    "LogConfig",
    "LogWriter",
    "Mount",
    "NodeResources",
    "PortMapping",
    "ProbeContext",
    "ProbeResult",
    "ProcessDriver",
    "Reservation",
    "ShellContract",
    "TaskConfig",
    "TaskHandle",
    "TaskNetwork",
    "TaskNotFound",
    "TaskStats",
    "__version__",
    "decode",
    "hookimpl",
]

#: where the other names come from. They are loaded when they are used, because every command imports this module.
_HOMES = {
    "plugins.cache": ("Cache",),
    "plugins.configblock": ("decode",),
    "plugins.device": (
        "Device",
        "DeviceContext",
        "DeviceGroup",
        "DeviceNode",
        "DevicePlugin",
        "DeviceStats",
        "Figure",
        "Reservation",
    ),
    "plugins.driver": (
        "Capabilities",
        "ConfigError",
        "Driver",
        "DriverContext",
        "DriverEvent",
        "ExecIO",
        "Fingerprint",
        "Limits",
        "LogConfig",
        "Mount",
        "PortMapping",
        "TaskConfig",
        "TaskHandle",
        "TaskNetwork",
        "TaskStats",
    ),
    "plugins.fingerprint.base": ("Fingerprinter", "NodeResources", "ProbeContext", "ProbeResult"),
    "plugins.kit": ("DriverContract", "ShellContract"),
    "plugins.logs.writer": ("LogWriter",),
    "plugins.process_driver": ("Command", "ProcessDriver"),
}


def _load(name: str) -> object:
    if name == "DriverContext":
        # `help` reads the types of its fields, and this one is known to type checkers only
        import plugins.driver
        from plugins.supervisor.client import SupervisorClient

        plugins.driver.SupervisorClient = SupervisorClient  # type: ignore[attr-defined]
    for home, names in _HOMES.items():
        if name in names:
            found = globals()[name] = getattr(import_module(home), name)
            return found
    raise AttributeError(f"module 'encamp' has no attribute {name!r}")


# type checkers would accept any misspelled name
if not TYPE_CHECKING:
    __getattr__ = _load


def __dir__() -> list[str]:
    return [*globals(), *__all__]
