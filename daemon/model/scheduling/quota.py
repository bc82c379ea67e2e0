"""Quotas: limits on the resources of all allocations in one or more namespaces. Pure.

Theory: an allocation counts until it is terminal: until the servers ask it to stop, it ends, or it is lost. A terminal
allocation never runs again, so only a plan can raise the usage. An `unknown` allocation counts, so that it can come
back. Amounts are dicts by dimension. A device counts under each of its three names, so that limits and usage have the
same keys.

Not here: what a plan may still place (budget.py).
"""

import re
from collections.abc import Iterator, Mapping

from daemon.model.base import Wire
from daemon.model.resources import AllocatedResources, usage_of

Amounts = dict[str, int]
#: dimension -> its field in QuotaResources.
FIELDS = {"cpu": "cpu", "cores": "cores", "memory": "memory_mb", "memory_max": "memory_max_mb"}
DEVICE = "device "
#: the dimension that counts tasks with `memory_max = -1`. No limit on memory_max has room for one of them.
UNBOUNDED = "memory_max = -1"
#: the most limits in a quota, and the most devices in a limit.
ITEMS_MAX = 64
AMOUNT_MAX = 2**53
_REGION = re.compile(r"[^\s]{1,128}")
_DEVICE = re.compile(r"[^/\x00-\x1f]{1,128}(/[^/\x00-\x1f]{1,128}(/[^\x00-\x1f]{1,128})?)?")


class QuotaDevice(Wire, frozen=True, kw_only=True):
    """A number of device instances: of a `type`, a `vendor/type` or a `vendor/type/name`."""

    name: str
    count: int = 0


class QuotaResources(Wire, frozen=True, kw_only=True):
    """Limits, or their usage. As a limit, 0 means unlimited, and a negative number allows nothing."""

    cpu: int = 0
    cores: int = 0
    memory_mb: int = 0
    memory_max_mb: int = 0
    devices: tuple[QuotaDevice, ...] = ()

    @property
    def amounts(self) -> Amounts:
        """The numbers by dimension."""
        found = {dimension: getattr(self, field) for dimension, field in FIELDS.items()}
        return found | {DEVICE + each.name: each.count for each in self.devices}


class QuotaLimit(Wire, frozen=True, kw_only=True):
    """The limits in one region."""

    region: str
    region_limit: QuotaResources = QuotaResources()
    #: set by the servers; in base64 it is the key of this limit in `QuotaUsage.used`.
    hash: bytes = b""


class QuotaSpec(Wire, frozen=True, kw_only=True):
    """A quota as people write it. A region without a limit is unlimited."""

    name: str
    description: str = ""
    limits: tuple[QuotaLimit, ...] = ()
    create_index: int = 0
    modify_index: int = 0

    def limit_in(self, region: str) -> QuotaLimit | None:
        return next((each for each in self.limits if each.region == region), None)


class StoredQuota(QuotaSpec, frozen=True, kw_only=True):
    """A quota in the state of one region."""

    region: str = ""
    #: the most that may be used in this region, for the dimensions that are limited.
    enforced: Amounts = {}


class QuotaUsed(Wire, frozen=True, kw_only=True):
    """What the allocations of a quota's namespaces use in this region. Amounts of 0 are left out."""

    name: str
    amounts: Amounts = {}
    create_index: int = 0
    modify_index: int = 0


class QuotaUsage(Wire, frozen=True, kw_only=True):
    """The usage in one region, as the API shows it: in the form of the limit, by the limit's hash."""

    name: str
    used: dict[str, QuotaLimit] = {}
    create_index: int = 0
    modify_index: int = 0


def enforced_in(spec: QuotaSpec, region: str) -> Amounts:
    """The most that may be used in a region, for the dimensions that are limited there."""
    limit = spec.limit_in(region)
    given = limit.region_limit.amounts if limit is not None else {}
    found = {dimension: max(0, amount) for dimension, amount in given.items() if amount}
    return found | {UNBOUNDED: 0} if "memory_max" in found else found


def used_of(limit: QuotaResources, amounts: Mapping[str, int]) -> QuotaResources:
    """The usage in the form of a limit."""
    devices = tuple(QuotaDevice(name=d.name, count=amounts.get(DEVICE + d.name, 0)) for d in limit.devices)
    return QuotaResources(devices=devices, **{field: amounts.get(name, 0) for name, field in FIELDS.items()})


def charge_of(resources: AllocatedResources) -> Amounts:
    """What one allocation counts. A task without `memory_max` counts its `memory` there."""
    usage = usage_of(resources)
    charge = {"cpu": usage.cpu, "memory": usage.memory_mb, "memory_max": usage.memory_mb}
    if usage.cores:
        charge["cores"] = usage.cores
    for task in resources.tasks.values():
        if task.memory_max_mb > task.memory_mb:
            charge["memory_max"] += task.memory_max_mb - task.memory_mb
        elif task.memory_max_mb < 0:
            charge[UNBOUNDED] = charge.get(UNBOUNDED, 0) + 1
        for each in task.devices:
            add_devices(charge, f"{each.vendor}/{each.type}/{each.name}", len(each.device_ids))
    return charge


def device_dimensions(name: str) -> list[str]:
    """The dimensions in which a device of this name counts: under this name, and under the less specific ones."""
    parts = name.split("/", 2)
    names = [name] if len(parts) == 1 else [parts[1], "/".join(parts[:2]), name][: len(parts)]
    return [DEVICE + each for each in names]


def add_devices(charge: Amounts, name: str, count: int) -> None:
    """Add device instances to a charge."""
    for dimension in device_dimensions(name):
        charge[dimension] = charge.get(dimension, 0) + count


def limit_faults(spec: QuotaSpec) -> Iterator[tuple[tuple[int, ...], str]]:
    """What is wrong with the limits, each with its place: the number of the limit, then that of its device."""
    if len(spec.limits) > ITEMS_MAX:
        yield (ITEMS_MAX,), f"a quota has at most {ITEMS_MAX} limits"
        return
    for at, limit in enumerate(spec.limits):
        devices = limit.region_limit.devices
        if not _REGION.fullmatch(limit.region):
            yield (at,), 'a limit needs the name of its region, such as region = "global"'
        elif spec.limit_in(limit.region) is not limit:
            yield (at,), f"the region {limit.region!r} has two limits; merge them"
        if any(abs(amount) > AMOUNT_MAX for amount in limit.region_limit.amounts.values()):
            yield (at,), f"an amount is at most {AMOUNT_MAX}"
        if len(devices) > ITEMS_MAX:
            yield (at, ITEMS_MAX), f"a limit has at most {ITEMS_MAX} devices"
            continue
        for number, device in enumerate(devices):
            if not _DEVICE.fullmatch(device.name):
                advice = "write type, vendor/type or vendor/type/name"
                yield (at, number), f"{device.name[:140]!r} is not the name of a device; {advice}"
            elif any(other.name == device.name for other in devices[:number]):
                yield (at, number), f"the device {device.name!r} has two limits; keep one"
