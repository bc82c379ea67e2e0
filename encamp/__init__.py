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

from plugins.common import DriverError, ExitResult, TaskNotFound
from plugins.spec import hookimpl
lazy from plugins.cache import Cache
lazy from plugins.configblock import decode
lazy from plugins.device import (
    Device,
    DeviceContext,
    DeviceGroup,
    DeviceNode,
    DevicePlugin,
    DeviceStats,
    Figure,
    Reservation,
)
lazy from plugins.driver import (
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
lazy from plugins.fingerprint.base import Fingerprinter, NodeResources, ProbeContext, ProbeResult
lazy from plugins.kit import DriverContract, ShellContract
lazy from plugins.logs.writer import LogWriter
lazy from plugins.process_driver import Command, ProcessDriver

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
