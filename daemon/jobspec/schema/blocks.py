"""How a block of a job file or of the agent's configuration is declared. Pure."""

from __future__ import annotations

from functools import cached_property

from msgspec import Struct


class Key(Struct, frozen=True):
    """An attribute. `kind`: string, int, number, bool, duration, strings, map, size."""

    name: str
    kind: str
    #: for the reference. A default in backticks is a value that can be written in the file.
    default: str = ""
    doc: str = ""
    #: only used in the HTTP API's JSON.
    hidden: bool = False


class Child(Struct, frozen=True):
    """A block inside a block. `many`: it may be repeated. `block` None: it is free-form, and is read as one object."""

    name: str
    block: BlockDef | None
    many: bool = False
    labels: int = 0
    #: the kind of block that is implied around it, with the same label.
    within: str = ""
    #: of a free-form block; any other has its own.
    doc: str = ""


class BlockDef(Struct, frozen=True, dict=True):
    """A block with its keys and inner blocks."""

    name: str
    keys: tuple[Key, ...] = ()
    children: tuple[Child, ...] = ()
    doc: str = ""

    def key(self, name: str) -> Key | None:
        """The attribute with this name."""
        return self._keys_by_name.get(name)

    def child(self, name: str) -> Child | None:
        """The inner block with this name."""
        return self._children_by_name.get(name)

    @cached_property
    def _keys_by_name(self) -> dict[str, Key]:
        return {key.name: key for key in self.keys}

    @cached_property
    def _children_by_name(self) -> dict[str, Child]:
        return {child.name: child for child in self.children}


def block(name: str, doc: str, *members: Key | Child) -> BlockDef:
    """Declare a block with its keys and inner blocks."""
    children = tuple(each for each in members if isinstance(each, Child))
    return BlockDef(name, tuple(each for each in members if isinstance(each, Key)), children, doc)


def keys(**kinds: str) -> tuple[Key, ...]:
    """Declare keys that have no entry in the reference."""
    return tuple(Key(name, kind) for name, kind in kinds.items())
