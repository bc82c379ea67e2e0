"""The interface between the node agent and a device plugin, which finds devices such as GPUs and gives them to tasks.

The rules are in the docstrings of the classes, where `help` shows them.

Not here: which task gets which device. The scheduler decides that.
"""

import logging
from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Any, ClassVar, Final

import msgspec

from plugins.common import DriverError as DriverError
from plugins.driver import DeviceNode as DeviceNode
from plugins.driver import Mount as Mount
from plugins.driver import Reservation as Reservation

#: seconds that a plugin has for each call.
LIMIT_S: Final = 10.0


class Device(msgspec.Struct, frozen=True, kw_only=True):
    """One instance, which one allocation at a time can have.

    id: unique among all devices of the plugin, and the same after a restart of the machine.
    healthy: new tasks do not get an unhealthy instance; tasks that have it keep it.
    reason: why it is not healthy.
    pci_bus_id: where it is on the PCI bus, e.g. `0000:65:00.0`; "": unknown, or not on that bus.
    """

    id: str
    healthy: bool = True
    reason: str = ""
    pci_bus_id: str = ""


class DeviceGroup(msgspec.Struct, frozen=True, kw_only=True):
    """Devices of one model. Jobs ask for them by `type`, `vendor/type` or `vendor/type/name`.

    attributes: facts that constraints and affinities of jobs can use. A value may have a unit: `16 GiB`, `1590 MHz`,
        `250 W`.
    """

    vendor: str
    type: str
    name: str
    devices: tuple[Device, ...] = ()
    attributes: dict[str, str] = {}


class Figure(msgspec.Struct, frozen=True, kw_only=True):
    """A measured value. `limit`: the highest possible value; None: there is none, or it is unknown."""

    value: float
    limit: float | None = None
    unit: str = ""


class DeviceStats(msgspec.Struct, frozen=True, kw_only=True):
    """What was measured on one device.

    summary: the name of the figure that is shown where there is room for one only; "": none.
    """

    id: str
    figures: dict[str, Figure] = {}
    summary: str = ""


class DeviceContext(msgspec.Struct, frozen=True, kw_only=True):
    """What a device plugin gets from the agent when it is created.

    config: the agent's `plugin "NAME" { config { ... } }` block, already checked against `plugin_config`.
    """

    config: dict[str, Any] = {}
    logger: logging.Logger = logging.getLogger("encamp.device")


class DevicePlugin(ABC):
    """Base class of all device plugins.

    There is one plugin object for each node. The agent asks it regularly which devices there are, and tells the
    servers, which choose the instances for each allocation. Before a task starts, the agent calls `reserve` with the
    ids of its instances, and passes the answer on to the driver. Nothing has to be given back: an instance is free
    again when its task has ended. A plugin keeps no state about tasks.

    All methods are coroutines, and may be cancelled at any await; the plugin must still work after that. They run on an
    event loop of the plugin's own, and several calls may be in progress at once. Each has 10 s. A plugin that fails or
    is late in `fingerprint` counts as one without devices until it answers again.

    Every expected failure is a `DriverError`. Users read its text in `encamp node status`, or in the task's events.
    With `recoverable=True` the restart policy may try to start the task again.

    name: the name in the agent's configuration: `plugin "NAME"`. The plugin's entry point has the same name.
    plugin_config: struct (forbid_unknown_fields) for the agent's plugin block; None: the plugin has no settings.
    period_s: seconds between two fingerprints. A plugin may set it on itself, from its settings.
    """

    name: ClassVar[str]
    plugin_config: ClassVar[type[msgspec.Struct] | None] = None
    period_s: float = 60.0

    def __init__(self, context: DeviceContext) -> None:
        self.context = context

    @abstractmethod
    async def fingerprint(self) -> Sequence[DeviceGroup]:
        """Find the devices of this machine, without side effects. Empty when there are none, or no library for them."""

    @abstractmethod
    async def reserve(self, ids: Sequence[str]) -> Reservation:
        """Say what a task needs to use these devices, and no others. `ids`: all that the task has of this plugin.

        The agent may call this again for the same devices, when the task starts again. Raises: DriverError.
        """

    async def statistics(self) -> Sequence[DeviceStats]:
        """Measure the devices now. This default is for plugins that measure nothing."""
        return ()

    async def close(self) -> None:  # noqa: B027 - optional: most plugins have nothing to release
        """Release everything in this process; tasks keep their devices."""
