"""Reads the file of a namespace or a node pool: HCL, or JSON with the names of the HTTP API.

The limits of size and nesting are those of job files. Pure.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from daemon.jobspec.body import Block, Value
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, ordered, render
from daemon.jobspec.jsontext import read_json
from daemon.jobspec.parse import place_problem
from daemon.jobspec.read import body_of_json, decode_text, is_json, read_plain
from daemon.jobspec.rules.problem import Problem
from daemon.jobspec.rules.scopes import check_namespace_spec, check_pool_spec
from daemon.jobspec.schema.blocks import BlockDef, Child, keys
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.source import Source
from daemon.jobspec.support import Support
from daemon.model.errors import InvalidInput
from daemon.model.scopes import Capabilities, Namespace, NodePool, PoolLimits, PoolSchedulerConfig

T = TypeVar("T")

_CAPABILITIES = BlockDef("capabilities", keys(**dict.fromkeys(Capabilities.__struct_fields__, "strings")))
_POOL_LIMITS = BlockDef("node_pool_config", keys(default="string", allowed="strings", denied="strings"))
_NAMESPACE = BlockDef(
    "namespace",
    keys(name="string", description="string", quota="string", restricted="bool", max_priority="int"),
    (Child("meta", None), Child("capabilities", _CAPABILITIES), Child("node_pool_config", _POOL_LIMITS)),
)
_SCHEDULER = BlockDef(
    "scheduler_config", keys(scheduler_algorithm="string", memory_oversubscription_enabled="bool")
)
_POOL = BlockDef(
    "node_pool",
    keys(name="string", description="string", require_join_key="bool"),
    (Child("meta", None), Child("scheduler_config", _SCHEDULER)),
)
_SUPPORT = Support(
    unsupported={},
    values={},
    ignored={
        ("namespace", "vault"): "grants, or the roles in a real Vault, limit which secrets a job reads",
        ("namespace", "consul"): "services are registered with the servers",
        ("node_pool", "node_identity_ttl"): "a node proves its identity with its key",
    },
    refused={},
)
#: JSON name -> the name in HCL, where they differ in more than case and underscores; "": only the servers set it.
_JSON_NAMES = {
    "nodepoolconfiguration": "node_pool_config",
    "schedulerconfiguration": "scheduler_config",
    "vaultconfiguration": "vault",
    "consulconfiguration": "consul",
    "nodeidentityttl": "node_identity_ttl",
    **dict.fromkeys(("createindex", "modifyindex", "hash"), ""),
}


def read_namespace(data: bytes, name: str) -> tuple[Namespace, tuple[Diagnostic, ...]]:
    """The namespace in a file, and warnings. Raises: InvalidInput, with every mistake and its line."""
    return _read(data, name, _NAMESPACE, _namespace, check_namespace_spec)


def read_pool(data: bytes, name: str) -> tuple[NodePool, tuple[Diagnostic, ...]]:
    """The node pool in a file, and warnings. Raises: InvalidInput, with every mistake and its line."""
    return _read(data, name, _POOL, _pool, check_pool_spec)


def _read(
    data: bytes,
    name: str,
    definition: BlockDef,
    build: Callable[[Fields, Reader], T],
    check: Callable[[T], list[Problem]],
) -> tuple[T, tuple[Diagnostic, ...]]:
    source, found = decode_text(data, name)
    reader = Reader(support=_SUPPORT)
    reader.found += found
    block = _block(source, definition, reader) if not found else None
    if block is not None:
        spec = build(reader.block(definition, block, ()), reader)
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
    if definition is _NAMESPACE:
        return Block(definition.name, start, [], document.body)
    blocks = document.body.take_blocks(definition.name, 1)
    if len(blocks) == 1 == len(blocks[0].labels) and len(list(document.body.names())) == 1:
        return blocks[0]
    reader.report("the file must consist of one node_pool block", start, 'write node_pool "NAME" { ... }')
    return None


def _renamed(value: Value, definition: BlockDef, reader: Reader) -> Value:
    """A JSON object with the names of HCL. Unknown names stay, for the reader to report."""
    declared = [*(key.name for key in definition.keys), *(child.name for child in definition.children)]
    names = _JSON_NAMES | {each.replace("_", ""): each for each in declared}
    result = Value({}, value.range, keys={})
    for written, inner in value.data.items():
        name = names.get(written.lower().replace("_", ""), written)
        if name in result.data:
            reader.report(f'"{name}" is given twice', value.keys[written])
        elif name:
            child = definition.child(name)
            block = child.block if child is not None and isinstance(inner.data, dict) else None
            result.data[name] = _renamed(inner, block, reader) if block is not None else inner
            result.keys[name] = value.keys[written]
    return result


def _inner(fields: Fields, name: str, kind: Callable[..., T]) -> T | None:
    found = fields.one(name)
    return kind(**found.values) if found is not None else None


def _namespace(fields: Fields, reader: Reader) -> Namespace:
    return Namespace(
        **{"name": "", **fields.values},
        meta=reader.text_map(fields, "meta"),
        capabilities=_inner(fields, "capabilities", Capabilities),
        node_pool_configuration=_inner(fields, "node_pool_config", PoolLimits),
    )


def _pool(fields: Fields, reader: Reader) -> NodePool:
    return NodePool(
        **{"name": fields.label, **fields.values},
        meta=reader.text_map(fields, "meta"),
        scheduler_configuration=_inner(fields, "scheduler_config", PoolSchedulerConfig),
    )
