"""Units: resources that a node has as single items, not as amounts: reserved cores and device instances. Pure.

Theory: a unit is a name that is unique on its node (`core:3`, `nvidia/gpu/t4:0`). Normally one allocation holds it.
While a replacement waits for its predecessor to end, both hold it. The units that a node offers come from its record,
and are stored separately.
"""

from collections.abc import Iterable, Iterator

from daemon.fleet.holders import count_holders, counted, listed
from daemon.model.alloc import Allocation
from daemon.model.node import NodeDevice
from daemon.model.resources import AllocatedDevice, AllocatedResources

Holders = dict[int, dict[str, int]]
_NOBODY: dict[str, int] = {}
NO_CORES: tuple[tuple[int, ...], int] = ((), 0)


def core_unit(core: int) -> str:
    """The name of a reserved core."""
    return f"core:{core}"


def device_unit(group: str, instance: str) -> str:
    """The name of an instance of a device group."""
    return f"{group}:{instance}"


def units_given(resources: AllocatedResources) -> Iterator[str]:
    """The units that these resources contain."""
    for task in resources.tasks.values():
        yield from map(core_unit, task.reserved_cores)
        for device in task.devices:
            yield from _of_device(device)


def _of_device(device: AllocatedDevice) -> Iterator[str]:
    group = f"{device.vendor}/{device.type}/{device.name}"
    return (device_unit(group, instance) for instance in device.device_ids)


def units_of(alloc: Allocation) -> tuple[str, ...]:
    """The units that the allocation holds."""
    return tuple(units_given(alloc.allocated_resources))


class Units:
    """The units that nodes offer, and their holders."""

    def __init__(self) -> None:
        #: row -> (cores that jobs may reserve, MHz of each).
        self.cores: dict[int, tuple[tuple[int, ...], int]] = {}
        self.devices: dict[int, tuple[NodeDevice, ...]] = {}
        #: row -> unit -> number of committed holders; `own`: the same for reservations of this fleet's owner.
        self.held: Holders = {}
        self.own: Holders = {}

    def set_node(
        self, row: int, cores: tuple[int, ...], core_mhz: int, devices: tuple[NodeDevice, ...]
    ) -> None:
        """Write the units from the node's record."""
        self.forget(row)
        if cores:
            self.cores[row] = cores, core_mhz
        if devices:
            self.devices[row] = devices

    def forget(self, row: int) -> None:
        """Remove all units that the node offers."""
        self.cores.pop(row, None)
        self.devices.pop(row, None)

    def set_held(self, row: int, units: Iterable[str]) -> None:
        """Write all units that are held on a node; a unit with several holders is repeated."""
        self.held.pop(row, None)
        if held := counted(units):
            self.held[row] = held

    def holders(self, row: int, unit: str) -> int:
        return self.held.get(row, _NOBODY).get(unit, 0) + self.own.get(row, _NOBODY).get(unit, 0)

    def all_held(self, row: int) -> tuple[str, ...]:
        """All units that are held on a node, sorted; a unit with several holders is repeated."""
        return tuple(listed(self.held.get(row), self.own.get(row)))


class UnitBook:
    """The units during the check of one plan: the fleet's holders, plus what the plan has taken and freed so far."""

    def __init__(self, units: Units) -> None:
        self.units = units
        self._moved: Holders = {}

    def taken(self, row: int, unit: str) -> bool:
        """True when this plan cannot use the unit."""
        return self.units.holders(row, unit) + self._moved.get(row, _NOBODY).get(unit, 0) > 0

    def take(self, row: int, units: Iterable[str]) -> None:
        """Add one holder of each unit, for a placement of the plan."""
        units = tuple(units)
        if units:
            count_holders(self._moved, row, units, 1)

    def free(self, row: int, units: Iterable[str]) -> None:
        """Remove one holder of each unit, for an allocation that the plan stops."""
        units = tuple(units)
        if units:
            count_holders(self._moved, row, units, -1)
