"""Builds structs from the fields that the reader found, as the declarations of their blocks say. Pure.

Theory: missing keys get the defaults of the struct. Rules that can be checked on the complete struct are not checked
here, so that a server applies the same rules to every struct, wherever it comes from.
"""

from typing import Any, get_args, get_origin

from msgspec import NODEFAULT

from daemon.jobspec.schema.blocks import BlockDef, Child
from daemon.jobspec.schema.reader import Fields, Reader


def values_of(definition: BlockDef, *layers: Fields | None) -> dict[str, Any]:
    """Field -> value, for the keys that the blocks set. A later block overrides an earlier one."""
    return {
        key.field: value
        for layer in layers
        if layer is not None
        for name, value in layer.values.items()
        if (key := definition.key(name)) is not None and key.field
    }


class Builder:
    """Builds any block that is linked to a struct. A subclass overrides `build` for blocks that need more."""

    def __init__(self, reader: Reader) -> None:
        self.reader = reader

    def build(self, definition: BlockDef, fields: Fields) -> Any:
        """The struct of a block; None: the block is left out."""
        return self.plain(definition, fields)

    def plain(self, definition: BlockDef, fields: Fields, /, **decided: Any) -> Any:
        """The struct with the block's label, keys and inner blocks, but with the given values of `decided` fields."""
        given = values_of(definition, fields)
        if definition.label and fields.labels:
            given.setdefault(definition.label, fields.label)
        for name in (*fields.blocks, *fields.free):
            child = definition.child(name)
            if child is None or not child.field or child.field in decided:
                continue
            if (value := self._inner(child, fields)) is not None:
                given[child.field] = value
        # a rule reports a required key that is missing
        missing = {key.field: "" for key in definition.keys if key.field and key.initial is NODEFAULT}
        return definition.struct(**missing | given | decided)

    def all(self, definition: BlockDef, blocks: list[Fields]) -> tuple[Any, ...]:
        """The structs of several blocks."""
        return tuple(made for each in blocks if (made := self.build(definition, each)) is not None)

    def _inner(self, child: Child, fields: Fields) -> Any:
        if child.block is None:
            is_text = get_args(child.type)[1] is str
            return self.reader.text_map(fields, child.name) if is_text else fields.free[child.name].plain()
        blocks = fields.blocks[child.name]
        if get_origin(child.type) is dict:
            return {each.label: self.build(child.block, each) for each in blocks}
        made = self.all(child.block, blocks)
        return made if child.many else next(iter(made), None)
