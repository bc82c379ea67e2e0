"""Reads a quota specification: HCL, the same as JSON, or the JSON of the HTTP API. Pure.

The limits of size and nesting are those of job files; daemon/model/quota.py limits the number of regions and devices.
"""

from __future__ import annotations

from typing import Any

from daemon.jobspec.body import Block
from daemon.jobspec.diagnostics import ordered, render
from daemon.jobspec.read import decode_text, read_plain
from daemon.jobspec.schema.blocks import BlockDef, Child, keys
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.support import Support
from daemon.model.acl import check_name, check_text
from daemon.model.errors import InvalidInput
from daemon.model.quota import QuotaDevice, QuotaLimit, QuotaResources, QuotaSpec, limit_faults

_DEVICE = BlockDef("device", keys(count="int"))
_RESOURCES = BlockDef(
    "region_limit",
    keys(cpu="int", cores="int", memory="int", memory_max="int"),
    (Child("device", _DEVICE, many=True, labels=1),),
)
_LIMIT = BlockDef("limit", keys(region="string"), (Child("region_limit", _RESOURCES),))
_QUOTA = BlockDef("quota", keys(name="string", description="string"), (Child("limit", _LIMIT, many=True),))

_API_DEVICE = BlockDef("device", keys(Name="string", Count="int"))
_API_RESOURCES = BlockDef(
    "region_limit",
    keys(CPU="int", Cores="int", MemoryMB="int", MemoryMaxMB="int"),
    (Child("Devices", _API_DEVICE, many=True),),
)
#: hashes and indexes are accepted, so that the output of `quota inspect -json` can be applied.
_API_LIMIT = BlockDef("limit", keys(Region="string", Hash="string"), (Child("RegionLimit", _API_RESOURCES),))
_API_QUOTA = BlockDef(
    "quota",
    keys(Name="string", Description="string", Hash="string", CreateIndex="int", ModifyIndex="int"),
    (Child("Limits", _API_LIMIT, many=True),),
)
#: the API's names of the keys and blocks.
_API_NAMES = {
    "name": "Name", "description": "Description", "limit": "Limits", "region": "Region", "region_limit": "RegionLimit",
    "cpu": "CPU", "cores": "Cores", "memory": "MemoryMB", "memory_max": "MemoryMaxMB", "device": "Devices",
    "count": "Count",
}  # fmt: skip

#: Nomad's other limits, each with the values that limit nothing.
_NOT_ENFORCED: dict[str, str] = {
    "limit": "variables_limit VariablesLimit",
    "region_limit": "storage network node_pool disk secrets iops numa "
    "Storage Networks NodePools DiskMB SecretsMB IOPS NUMA",
    "device": "constraint affinity Constraints Affinities",
}
_NEUTRAL: tuple[Any, ...] = (0, [], {}, {"VariablesMB": 0, "HostVolumesMB": 0})
_SUPPORT = Support(
    unsupported={(block, key): _NEUTRAL for block, names in _NOT_ENFORCED.items() for key in names.split()},
    values={},
    ignored={},
    refused={},
    message="encamp cannot enforce {what}; a quota limits cpu, cores, memory, memory_max and devices",
)


def read_quota(data: str | bytes, name: str) -> QuotaSpec:
    """The quota in a file. Raises: InvalidInput, with every mistake and its line."""
    source, found = decode_text(data, name)
    document = read_plain(source) if not found else None
    spec = None
    if document is not None:
        reader = Reader(support=_SUPPORT)
        if document.body is not None:
            is_api = document.format == "json" and any(
                key in ("Name", "Limits") for key, _ in document.body.names()
            )
            whole = Block("quota", source.range(0, 0), [], document.body)
            spec = _Builder(reader, is_api).quota(reader.block(_API_QUOTA if is_api else _QUOTA, whole, ()))
        found = [*document.found, *reader.found]
    errors = ordered(each for each in found if each.is_error)
    if errors or spec is None:
        raise InvalidInput(f"{name} is not a valid quota specification:\n\n{render(errors)}")
    return spec


class _Builder:
    """Makes structs of what was read in either form, and reports their faults."""

    def __init__(self, reader: Reader, is_api: bool) -> None:
        self._reader = reader
        self._names = _API_NAMES if is_api else {name: name for name in _API_NAMES}
        #: by the places that `limit_faults` gives.
        self._blocks: dict[tuple[int, ...], Fields] = {}

    def _pick(self, fields: Fields, **keys_by_field: str) -> dict[str, Any]:
        return fields.pick(**{field: self._names[key] for field, key in keys_by_field.items()})

    def quota(self, fields: Fields) -> QuotaSpec:
        reader = self._reader
        given = {"name": ""} | self._pick(fields, name="name", description="description")
        blocks = fields.blocks.get(self._names["limit"], ())
        limits = tuple(self._limit(at, each) for at, each in enumerate(blocks))
        spec = QuotaSpec(name=given["name"], description=given.get("description", ""), limits=limits)
        for key, check, what in (("name", check_name, "quota"), ("description", check_text, "description")):
            try:
                check(what, getattr(spec, key))
            except InvalidInput as error:
                place = reader.places.get((self._names[key],))
                if (self._names[key],) not in reader.broken:
                    reader.report(error.message if place else "a quota needs a name", place or fields.range)
        for at, fault in limit_faults(spec):
            reader.report(fault, self._blocks[at].range)
        return spec

    def _limit(self, at: int, fields: Fields) -> QuotaLimit:
        self._blocks[at,] = fields
        region = fields.values.get(self._names["region"], "")
        inner = fields.one(self._names["region_limit"])
        if inner is None:
            self._reader.report(f"a limit needs a {self._names['region_limit']} block", fields.range)
            return QuotaLimit(region=region)
        blocks = inner.blocks.get(self._names["device"], ())
        devices = tuple(self._device((at, number), each) for number, each in enumerate(blocks))
        amounts = self._pick(inner, cpu="cpu", cores="cores", memory_mb="memory", memory_max_mb="memory_max")
        return QuotaLimit(region=region, region_limit=QuotaResources(devices=devices, **amounts))

    def _device(self, at: tuple[int, int], fields: Fields) -> QuotaDevice:
        self._blocks[at] = fields
        key = self._names["count"]
        if key not in fields.values and (*fields.path, key) not in self._reader.broken:
            self._reader.report(f"a device needs a {key}", fields.range, "-1 allows none of these devices")
        return QuotaDevice(
            name=fields.label or fields.values.get("Name", ""), count=fields.values.get(key, 0)
        )
