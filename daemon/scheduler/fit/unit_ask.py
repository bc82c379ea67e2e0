"""The units (cores and devices) that a group asks for, and their choice on one node. Pure.

Theory: each device request is served by one device group of the node. The candidates are tried in the order of the
request's affinities, best first. If an earlier request takes what a later one needs, the next candidate is tried. Of
the cores, the lowest free ones are taken. Allocations of such groups are placed one at a time, because each one gets
its own units.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from fractions import Fraction
from functools import lru_cache
from itertools import islice

from daemon.fleet.units import NO_CORES, core_unit, device_unit
from daemon.model.job import TaskGroup
from daemon.model.node import NodeDevice
from daemon.model.resources import AllocatedDevice, DeviceRequest
from daemon.model.scheduling.budget import Budget
from daemon.model.scheduling.quota import device_dimensions
from daemon.scheduler.fit.operators import canonical, holds
from daemon.scheduler.working import Working

DEVICES = "devices"
#: limit of choices that are tried on one node; real nodes and jobs need far fewer.
_TRIES = 4096


@dataclass(frozen=True)
class UnitAsk:
    """Cores and device requests, each with the name of its task."""

    cores: tuple[tuple[str, int], ...] = ()
    devices: tuple[tuple[str, DeviceRequest], ...] = ()

    def __bool__(self) -> bool:
        return bool(self.cores or self.devices)

    @property
    def core_count(self) -> int:
        return sum(count for _, count in self.cores)

    @property
    def weight(self) -> int:
        """Sum of the absolute weights of all affinities; 0: nothing is preferred."""
        return sum(abs(each.weight) for _, request in self.devices for each in request.affinities)


NO_UNITS = UnitAsk()


@dataclass
class AssignedUnits:
    """The units that one allocation gets on a node."""

    cores: dict[str, tuple[int, ...]] = field(default_factory=dict)
    devices: dict[str, tuple[AllocatedDevice, ...]] = field(default_factory=dict)
    #: MHz of one core of the node.
    core_mhz: int = 0
    #: how well the devices match the affinities; a part of the node's score.
    score: float = 0.0

    def names(self) -> Iterator[str]:
        for cores in self.cores.values():
            yield from map(core_unit, cores)
        for devices in self.devices.values():
            for one in devices:
                group = f"{one.vendor}/{one.type}/{one.name}"
                yield from (device_unit(group, instance) for instance in one.device_ids)


def unit_ask(group: TaskGroup) -> UnitAsk:
    return UnitAsk(
        tuple((task.name, task.resources.cores) for task in group.tasks if task.resources.cores),
        tuple((task.name, request) for task in group.tasks for request in task.resources.devices),
    )


def serves(device: NodeDevice, request: DeviceRequest) -> bool:
    """True when the device group matches the request, whatever is free."""
    asked = request.name.split("/")
    has = {
        1: (device.type,),
        2: (device.vendor, device.type),
        3: (device.vendor, device.type, device.name),
    }.get(len(asked))
    return tuple(asked) == has and all(
        device_holds(device, rule.l_target, rule.operand, rule.r_target) for rule in request.constraints
    )


def liking(device: NodeDevice, request: DeviceRequest) -> int:
    """Sum of the weights of the affinities that the device group matches."""
    return sum(
        each.weight
        for each in request.affinities
        if device_holds(device, each.l_target, each.operand, each.r_target)
    )


def healthy(device: NodeDevice) -> list[str]:
    """Ids of the healthy instances."""
    return [instance.id for instance in device.instances if instance.healthy]


def offers(devices: tuple[NodeDevice, ...], ask: UnitAsk) -> bool:
    """True when an empty node with these devices could serve all requests at once."""
    return _assign(ask, {device.key: healthy(device) for device in devices}, devices) is not None


def would_offer(devices: tuple[NodeDevice, ...], ask: UnitAsk) -> bool:
    """Like `offers`, if all instances were healthy."""
    instances = {device.key: [instance.id for instance in device.instances] for device in devices}
    return _assign(ask, instances, devices) is not None


def choose_units(working: Working, row: int, ask: UnitAsk) -> AssignedUnits | None:
    """Cores and devices for one more allocation; None when too few are free."""
    offered, book = working.fleet.units, working.units
    found = AssignedUnits()
    if ask.cores:
        cores, found.core_mhz = offered.cores.get(row, NO_CORES)
        free = iter(core for core in cores if not book.taken(row, core_unit(core)))
        for task, wanted in ask.cores:
            assigned = tuple(islice(free, wanted))
            if len(assigned) < wanted:
                return None
            found.cores[task] = assigned
    if ask.devices:
        devices = offered.devices.get(row, ())
        left = {
            device.key: [one for one in healthy(device) if not book.taken(row, device_unit(device.key, one))]
            for device in devices
        }
        chosen = _within_quota(ask, left, devices, working.budget) or _assign(ask, left, devices)
        if chosen is None:
            return None
        liked = 0
        for (task, request), (device, ids) in zip(ask.devices, chosen, strict=True):
            liked += liking(device, request)
            assigned_device = AllocatedDevice(
                vendor=device.vendor, type=device.type, name=device.name, device_ids=tuple(ids)
            )
            found.devices[task] = (*found.devices.get(task, ()), assigned_device)
        found.score = liked / ask.weight if ask.weight else 0.0
    return found


_Choice = list[tuple[NodeDevice, list[str]]]


def _within_quota(
    ask: UnitAsk, free: dict[str, list[str]], devices: tuple[NodeDevice, ...], budget: Budget | None
) -> _Choice | None:
    """A choice among the instances that the quota has room for, so that a preferred model does not hide another."""
    if budget is None:
        return None
    allowed = {
        key: ids[: min(budget.room(dimension, len(ids)) for dimension in device_dimensions(key))]
        for key, ids in free.items()
    }
    return _assign(ask, allowed, devices)


def _assign(
    ask: UnitAsk,
    free: dict[str, list[str]],
    devices: tuple[NodeDevice, ...],
    at: int = 0,
    tries: Iterator[int] | None = None,
) -> _Choice | None:
    """For each request from number `at` on, a device group and its instances. Preferred groups are tried first."""
    tries = tries if tries is not None else iter(range(_TRIES))
    if at == len(ask.devices):
        return []
    request = ask.devices[at][1]
    order = sorted(
        (device for device in devices if serves(device, request)),
        key=lambda device: (-liking(device, request), device.key),
    )
    for device in order:
        has = free[device.key]
        if len(has) < request.count or next(tries, None) is None:
            continue
        rest = _assign(ask, free | {device.key: has[request.count :]}, devices, at + 1, tries)
        if rest is not None:
            return [(device, has[: request.count]), *rest]
    return None


# Attributes of devices: values with units, and constraints on one device group.
#
# Theory: a value is a number with a unit, or a text. Numbers of one kind are compared in its base unit. Numbers of
# different kinds cannot be compared, and then every condition is false. Texts, versions and patterns are compared as in
# all other constraints.

_ORDER = ("=", "!=", "<", "<=", ">", ">=")
_VALUE = re.compile(r"([+-]?\d{1,30}(?:\.\d{1,30})?)\s*([A-Za-z/]*)")
_BINARY = {f"{prefix}iB": 1024**power for power, prefix in enumerate("KMGTPE", 1)}
_DECIMAL = {f"{prefix}B": 1000**power for power, prefix in enumerate("kMGTPE", 1)} | {"KB": 1000}
_SIZES = {"B": 1, **_BINARY, **_DECIMAL}
#: unit -> (kind, factor to the base unit).
_UNITS: dict[str, tuple[str, Fraction]] = {
    "": ("", Fraction(1)),
    **{unit: ("size", Fraction(factor)) for unit, factor in _SIZES.items()},
    **{f"{unit}/s": ("rate", Fraction(factor)) for unit, factor in _SIZES.items()},
    **{
        unit: ("frequency", Fraction(factor))
        for unit, factor in (("Hz", 1), ("kHz", 1000), ("KHz", 1000), ("MHz", 1000**2), ("GHz", 1000**3))
    },
    **{
        unit: ("power", Fraction(factor))
        for unit, factor in (("mW", Fraction(1, 1000)), ("W", 1), ("kW", 1000), ("KW", 1000), ("MW", 1000**2))
    },
}


@lru_cache(maxsize=4096)
def quantity(text: str) -> tuple[str, Fraction] | None:
    """(kind, value in its base unit); None for a text."""
    found = _VALUE.fullmatch(text.strip())
    if found is None or found[2] not in _UNITS:
        return None
    kind, factor = _UNITS[found[2]]
    return kind, Fraction(found[1]) * factor


def target(device: NodeDevice, text: str) -> str | None:
    """Value of a `${device...}` target for a device group; a literal is its own value. None: absent."""
    if not (text.startswith("${") and text.endswith("}")):
        return text
    key = text[2:-1]
    if key == "device.ids":
        return ",".join(instance.id for instance in device.instances)
    named = {"device.vendor": device.vendor, "device.type": device.type, "device.model": device.name}
    if key in named:
        return named[key]
    return device.attributes.get(key.removeprefix("device.attr.")) if key.startswith("device.attr.") else None


def device_holds(device: NodeDevice, left: str, operand: str, right: str) -> bool:
    """True when the device group meets the condition."""
    operand = canonical(operand)
    first, second = target(device, left), target(device, right)
    if operand not in _ORDER:
        return holds(operand, first, second)
    if first is None or second is None:
        return operand == "!=" and not (first is None and second is None)
    one, other = quantity(first), quantity(second)
    if one is None and other is None:
        return holds(operand, first, second)
    if one is None or other is None or one[0] != other[0]:
        return False
    return _compared(operand, one[1], other[1])


def _compared(operand: str, left: Fraction, right: Fraction) -> bool:
    if operand in ("=", "!="):
        return (left == right) == (operand == "=")
    if operand in ("<", "<="):
        return left < right or (operand == "<=" and left == right)
    return left > right or (operand == ">=" and left == right)
