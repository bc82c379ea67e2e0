"""Reads the file of a quota. daemon/model/scheduling/quota.py limits the number of its regions and devices. Pure."""

from typing import Any

from daemon.jobspec.resource_file import read_resource
from daemon.jobspec.schema.blocks import BlockDef, Child, block, keys
from daemon.jobspec.schema.build import Builder
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.support import Support
from daemon.model.errors import InvalidInput
from daemon.model.scheduling.quota import QuotaDevice, QuotaLimit, QuotaResources, QuotaSpec, limit_faults
from daemon.model.security.acl import check_name, check_text

_DEVICE = block("device", "", *keys("count"), struct=QuotaDevice, label="name")
_AMOUNTS = keys("cpu", "cores", "memory", "memory_max")
_RESOURCES = block("region_limit", "", *_AMOUNTS, Child("device", _DEVICE), struct=QuotaResources)
_LIMIT = block("limit", "", *keys("region"), Child("region_limit", _RESOURCES), struct=QuotaLimit)
_QUOTA = block("quota", "", *keys("name", "description"), Child("limit", _LIMIT), struct=QuotaSpec)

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
    message="encamp cannot enforce {what}; a quota limits cpu, cores, memory, memory_max and devices",
)


def read_quota(data: str | bytes, name: str) -> QuotaSpec:
    """The quota in a file. Raises: InvalidInput, with every mistake and its line."""

    def build(reader: Reader, fields: Fields) -> QuotaSpec:
        return _QuotaBuilder(reader).quota(_QUOTA, fields)

    spec, _ = read_resource(data, name, _QUOTA, _SUPPORT, build)
    return spec


class _QuotaBuilder(Builder):
    """Also reports what is missing or invalid."""

    def quota(self, definition: BlockDef, fields: Fields) -> QuotaSpec:
        spec: QuotaSpec = self.plain(definition, fields)
        for field, check, what in (("name", check_name, "quota"), ("description", check_text, "description")):
            try:
                check(what, getattr(spec, field))
            except InvalidInput as error:
                path = (definition.linked[field].name,)
                if path not in self.reader.broken:
                    place = self.reader.places.get(path)
                    self.reader.report(
                        error.message if place else "a quota needs a name", place or fields.range
                    )
        for (at, *device), fault in limit_faults(spec):
            faulty = _inner(fields)[at]
            if device:
                region_limit = _inner(faulty)[0]
                faulty = _inner(region_limit)[device[0]]
            self.reader.report(fault, faulty.range)
        return spec

    def build(self, definition: BlockDef, fields: Fields) -> Any:
        if definition.struct is QuotaLimit and not _inner(fields):
            self.reader.report("a limit needs a region_limit block", fields.range)
        if definition.struct is QuotaDevice:
            key = definition.linked["count"].name
            if key not in fields.values and (*fields.path, key) not in self.reader.broken:
                self.reader.report(f"a device needs a {key}", fields.range, "-1 allows none of these devices")
        return self.plain(definition, fields)


def _inner(fields: Fields) -> list[Fields]:
    """Each block of a quota has one kind of inner block."""
    return next(iter(fields.blocks.values()), [])
