"""Reads a quota specification: HCL, the same as JSON, or the JSON of the HTTP API. Pure.

The limits of size and nesting are those of job files; daemon/model/quota.py limits the number of regions and devices.
"""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from daemon.jobspec.diagnostics import ordered, render
from daemon.jobspec.read import read_file
from daemon.jobspec.schema.blocks import BlockDef, Child, Key, block, keys
from daemon.jobspec.schema.build import Builder
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.support import Support
from daemon.model.acl import check_name, check_text
from daemon.model.errors import InvalidInput
from daemon.model.quota import QuotaDevice, QuotaLimit, QuotaResources, QuotaSpec, limit_faults

_DEVICE = block("device", "", *keys("count"), struct=QuotaDevice, label="name")
_AMOUNTS = keys("cpu", "cores", "memory", "memory_max")
_RESOURCES = block("region_limit", "", *_AMOUNTS, Child("device", _DEVICE), struct=QuotaResources)
_LIMIT = block("limit", "", *keys("region"), Child("region_limit", _RESOURCES), struct=QuotaLimit)
_QUOTA = block("quota", "", *keys("name", "description"), Child("limit", _LIMIT), struct=QuotaSpec)
#: hashes and indexes are accepted in JSON, so that the output of `quota inspect -json` can be applied.
_SET_BY_SERVERS = {
    "quota": keys(Hash="string", CreateIndex="int", ModifyIndex="int"),
    "limit": keys(Hash="string"),
}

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
    document, reader = read_file(data, name), Reader(support=_SUPPORT)
    spec: QuotaSpec | None = None
    if (body := document.body) is not None:
        is_api = document.format == "json" and any(key in ("Name", "Limits") for key, _ in body.names())
        definition = _with_json_names(_QUOTA) if is_api else _QUOTA
        spec = _QuotaBuilder(reader).quota(definition, reader.whole(definition, body))
    errors = ordered(each for each in (*document.found, *reader.found) if each.is_error)
    if errors or spec is None:
        raise InvalidInput(f"{name} is not a valid quota specification:\n\n{render(errors)}")
    return spec


def _with_json_names(definition: BlockDef) -> BlockDef:
    """The block as the HTTP API writes it, so that messages use those names. A label is a key there."""
    label = [Key("Name", field=definition.label)] if definition.label else []
    named = (replace(each, name=each.json_names[0]) for each in definition.keys)
    children = (
        replace(each, name=each.json_names[0], block=each.block and _with_json_names(each.block))
        for each in definition.children
    )
    members: tuple[Key | Child, ...] = (*label, *named, *_SET_BY_SERVERS.get(definition.name, ()), *children)
    return block(definition.name, "", *members, struct=definition.struct)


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
            limit = _inner(fields)[at]
            self.reader.report(fault, (_inner(_inner(limit)[0])[device[0]] if device else limit).range)
        return spec

    def build(self, definition: BlockDef, fields: Fields) -> Any:
        if definition.struct is QuotaLimit and not _inner(fields):
            self.reader.report(
                f"a limit needs a {definition.linked['region_limit'].name} block", fields.range
            )
        if definition.struct is QuotaDevice:
            key = definition.linked["count"].name
            if key not in fields.values and (*fields.path, key) not in self.reader.broken:
                self.reader.report(f"a device needs a {key}", fields.range, "-1 allows none of these devices")
        return self.plain(definition, fields)


def _inner(fields: Fields) -> list[Fields]:
    """Each block of a quota has one kind of inner block."""
    return next(iter(fields.blocks.values()), [])
