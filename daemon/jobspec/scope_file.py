"""Reads the file of a namespace, a node pool or a plain resource: HCL, or JSON with the names of the HTTP API.

The limits of size and nesting are those of job files. Pure.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from daemon.jobspec.body import Block, Value
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, ordered, render
from daemon.jobspec.jsontext import read_json
from daemon.jobspec.parse import place_problem
from daemon.jobspec.read import body_of_json, decode_text, is_json, read_plain
from daemon.jobspec.rules.problem import Problem
from daemon.jobspec.rules.scopes import check_namespace_spec, check_pool_spec
from daemon.jobspec.schema.blocks import BlockDef, Child, Key, block, keys
from daemon.jobspec.schema.build import Builder
from daemon.jobspec.schema.reader import Reader
from daemon.jobspec.source import Source
from daemon.jobspec.support import Support
from daemon.model.errors import InvalidInput
from daemon.model.scopes import Capabilities, Namespace, NodePool, PoolLimits, PoolSchedulerConfig

T = TypeVar("T")

# fmt: off
_CAPABILITIES = block("capabilities", "", *keys(*Capabilities.__struct_fields__), struct=Capabilities)
_POOL_LIMITS = block("node_pool_config", "", *keys("default", "allowed", "denied"), struct=PoolLimits)
_NAMESPACE = block("namespace", "",
    *keys("name", "description", "quota", "restricted", "max_priority", "route_hosts"),
    Child("meta", None), Child("capabilities", _CAPABILITIES),
    Child("node_pool_config", _POOL_LIMITS, field="node_pool_configuration"),
    struct=Namespace,
)
_SCHEDULER = block("scheduler_config", "", *keys(*PoolSchedulerConfig.__struct_fields__), struct=PoolSchedulerConfig)
_POOL = block("node_pool", "", *keys("name", "description", "require_join_key"),
    Child("meta", None), Child("scheduler_config", _SCHEDULER, field="scheduler_configuration"),
    struct=NodePool, label="name",
)
# fmt: on
_SUPPORT = Support(
    ignored={
        ("namespace", "vault"): "grants, or the roles in a real Vault, limit which secrets a job reads",
        ("namespace", "consul"): "services are registered with the servers",
        ("node_pool", "node_identity_ttl"): "a node proves its identity with its key",
    },
)
#: JSON name -> the name in HCL, for what is not declared above; "": only the servers set it.
_JSON_NAMES = {
    "vaultconfiguration": "vault",
    "consulconfiguration": "consul",
    "nodeidentityttl": "node_identity_ttl",
    **dict.fromkeys(("createindex", "modifyindex", "hash"), ""),
}


def read_namespace(data: bytes, name: str) -> tuple[Namespace, tuple[Diagnostic, ...]]:
    """The namespace in a file, and warnings. Raises: InvalidInput, with every mistake and its line."""
    return _read(data, name, _NAMESPACE, check_namespace_spec)


def read_pool(data: bytes, name: str) -> tuple[NodePool, tuple[Diagnostic, ...]]:
    """The node pool in a file, and warnings. Raises: InvalidInput, with every mistake and its line."""
    return _read(data, name, _POOL, check_pool_spec)


def read_struct(data: bytes, name: str, noun: str, struct: Any) -> tuple[Any, tuple[Diagnostic, ...]]:
    """Read a struct without inner structs. Each field is a key, and a duration loses its `_ns`."""
    fields = (each for each in struct.__struct_fields__ if each not in ("create_index", "modify_index"))
    members = (Key(each.removesuffix("_ns"), field=each) for each in fields)
    return _read(data, name, block(noun, "", *members, struct=struct), lambda row: [])


def _read(
    data: bytes, name: str, definition: BlockDef, check: Callable[[T], list[Problem]]
) -> tuple[T, tuple[Diagnostic, ...]]:
    source, found = decode_text(data, name)
    reader = Reader(support=_SUPPORT)
    reader.found += found
    whole = _block(source, definition, reader) if not found else None
    if whole is not None:
        spec = Builder(reader).plain(definition, reader.block(definition, whole, ()))
        reader.found += filter(None, [place_problem(each, reader) for each in check(spec)])
        if not any(each.is_error for each in reader.found):
            return spec, ordered(reader.found)
    what = definition.name.replace("_", " ")
    raise InvalidInput(f"{name} is not a valid {what} specification:\n\n{render(ordered(reader.found))}")


def _block(source: Source, definition: BlockDef, reader: Reader) -> Block | None:
    """The block that the file stands for; None after an error."""
    start = source.range(0, 0)
    if is_json(source.text):
        try:
            return Block(
                definition.name, start, [], body_of_json(_renamed(read_json(source), definition, reader))
            )
        except DiagnosticError as failure:
            reader.found += failure.diagnostics
            return None
    document = read_plain(source)
    reader.found += document.found
    if document.body is None:
        return None
    if not definition.label:
        return Block(definition.name, start, [], document.body)
    blocks = document.body.take_blocks(definition.name, 1)
    if len(blocks) == 1 == len(blocks[0].labels) and len(list(document.body.names())) == 1:
        return blocks[0]
    reader.report("the file must consist of one node_pool block", start, 'write node_pool "NAME" { ... }')
    return None


def _renamed(value: Value, definition: BlockDef, reader: Reader) -> Value:
    """A JSON object with the names of HCL. Unknown names stay, for the reader to report."""
    names = _JSON_NAMES | {
        name.lower().replace("_", ""): each.name
        for each in definition.members
        for name in (each.name, *each.json_names)
    }
    result = Value({}, value.range, keys={})
    for written, inner in value.data.items():
        name = names.get(written.lower().replace("_", ""), written)
        if name in result.data:
            reader.report(f'"{name}" is given twice', value.keys[written])
        elif name:
            child = definition.child(name)
            nested = child.block if child is not None and isinstance(inner.data, dict) else None
            result.data[name] = _renamed(inner, nested, reader) if nested is not None else inner
            result.keys[name] = value.keys[written]
    return result
