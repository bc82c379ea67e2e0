"""The form of a configuration block as data, so that a block can be checked without importing its plugin.

Theory: the plugin's own process describes its structs. From that description come the types that `configblock` reads
blocks with. Rules on values (the method `problems()`) are code and stay in the plugin: they run when a task starts.
Pure.
"""

from typing import Any, Literal

import msgspec
from msgspec import inspect

from plugins.configblock import bounds, choices

Kind = Literal["text", "whole", "number", "switch", "any", "none", "list", "map", "either", "block", "choice"]

_SCALARS: dict[type[inspect.Type], Kind] = {
    inspect.StrType: "text",
    inspect.IntType: "whole",
    inspect.FloatType: "number",
    inspect.BoolType: "switch",
    inspect.NoneType: "none",
}
_OTHERS = (inspect.StructType, inspect.LiteralType, inspect.EnumType, inspect.AnyType)
_TYPES: dict[Kind, type[inspect.Type]] = {kind: type_ for type_, kind in _SCALARS.items()}


class Node(msgspec.Struct, frozen=True, omit_defaults=True):
    """The type of one value. `of`: types of its items or alternatives; `block`: the name of its block."""

    kind: Kind
    of: tuple[Node, ...] = ()
    block: str = ""
    #: what a choice allows.
    values: tuple[Any, ...] = ()
    #: the limits of a number or a string, by their names in `msgspec.Meta`.
    limits: dict[str, Any] = {}


class Key(msgspec.Struct, frozen=True, omit_defaults=True):
    """One key of a block."""

    name: str
    type: Node
    required: bool = False


class Block(msgspec.Struct, frozen=True, omit_defaults=True):
    """The keys of a block, and why others are not supported. `open`: it may have any keys."""

    keys: tuple[Key, ...] = ()
    unsupported: dict[str, str] = {}
    open: bool = False


class Schema(msgspec.Struct, frozen=True):
    """All blocks by their names, because a block may contain itself. `root` is the outermost one."""

    root: str
    blocks: dict[str, Block]


#: a block of which nothing is known.
ANYTHING = Schema(root="", blocks={"": Block(open=True)})


def describe(kind: type[msgspec.Struct]) -> Schema:
    """The schema of a struct."""
    blocks: dict[str, Block] = {}
    root = _node(inspect.type_info(kind), blocks)
    return Schema(root=root.block, blocks=blocks)


def _node(found: inspect.Type, blocks: dict[str, Block]) -> Node:
    match found:
        case inspect.Metadata():
            return _node(found.type, blocks)
        case inspect.UnionType():
            return Node("either", tuple(_node(each, blocks) for each in found.types))
        case inspect.DictType():
            return Node("map", (_node(found.value_type, blocks),))
        case inspect.ListType() | inspect.VarTupleType():
            return Node("list", (_node(found.item_type, blocks),))
        case inspect.LiteralType() | inspect.EnumType():
            return Node("choice", values=choices(found))
        case inspect.StructType():
            name = f"{found.cls.__module__}.{found.cls.__qualname__}"
            if name not in blocks:
                blocks[name] = Block()  # ends the recursion of a block that contains itself
                keys = [
                    Key(each.encode_name, _node(each.type, blocks), each.required) for each in found.fields
                ]
                unsupported = dict(getattr(found.cls, "unsupported_keys", {}))
                blocks[name] = Block(tuple(keys), unsupported)
            return Node("block", block=name)
    return Node(_SCALARS.get(type(found), "any"), limits=bounds(found))


def unreadable(kind: type[msgspec.Struct]) -> list[str]:
    """The keys of a struct and of the blocks in it whose types no configuration block can have, such as `Path`."""

    def is_readable(found: inspect.Type) -> bool:
        match found:
            case inspect.Metadata():
                return is_readable(found.type)
            case inspect.UnionType():
                return all(map(is_readable, found.types))
            case inspect.DictType():
                return is_readable(found.value_type)
            case inspect.ListType() | inspect.VarTupleType():
                return is_readable(found.item_type)
            case inspect.StructType() if found.cls not in seen:
                seen.add(found.cls)
                keys.extend([each.encode_name for each in found.fields if not is_readable(each.type)])
        return isinstance(found, (*_SCALARS, *_OTHERS))

    seen: set[type] = set()
    keys: list[str] = []
    is_readable(inspect.type_info(kind))
    return keys


class _Checked:
    """Stands for the plugin's struct: it accepts all values, because their types have been checked."""

    unsupported_keys: dict[str, str]

    def __init__(self, **_: Any) -> None:
        pass


def type_of(schema: Schema) -> inspect.Type:
    """The type for `configblock.check_type`. Raises KeyError for a schema that misses a block."""
    if schema.blocks[schema.root].open:
        return inspect.AnyType()
    return _struct(schema.root, schema, {})


def _struct(name: str, schema: Schema, made: dict[str, inspect.StructType]) -> inspect.StructType:
    if name not in made:
        block = schema.blocks[name]
        cls: Any = type("Checked", (_Checked,), {"unsupported_keys": block.unsupported})
        made[name] = inspect.StructType(cls=cls, fields=())
        made[name].fields = tuple(
            inspect.Field(each.name, each.name, _type(each.type, schema, made), each.required)
            for each in block.keys
        )
    return made[name]


def _type(node: Node, schema: Schema, made: dict[str, inspect.StructType]) -> inspect.Type:
    if node.kind == "block":
        return _struct(node.block, schema, made)
    inner = tuple(_type(each, schema, made) for each in node.of)
    if node.kind == "either":
        return inspect.UnionType(inner)
    if node.kind == "map":
        return inspect.DictType(inspect.StrType(), inner[0])
    if node.kind == "list":
        return inspect.ListType(inner[0])
    if node.kind == "choice":
        return inspect.LiteralType(node.values)
    return _TYPES.get(node.kind, inspect.AnyType)(**node.limits)
