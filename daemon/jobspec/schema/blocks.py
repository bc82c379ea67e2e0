"""How the blocks and keys of a file are declared: of a job file, the agent's configuration, or a specification. Pure.

Theory: a key is declared once, and is linked to a field of its block's struct. Its type, its default and its name in
the HTTP API's JSON follow from that field, unless the declaration says otherwise. The reader, the builder, the
reference, `job plan`, the scheduler and the rules of restricted namespaces all work from these declarations.
"""

from collections.abc import Callable, Iterator
from enum import Enum, auto
from functools import cached_property
from types import UnionType
from typing import Any, NamedTuple, get_args, get_origin

from msgspec import NODEFAULT, Struct
from msgspec.structs import replace

from daemon.model.base import wire_name


class Update(Enum):
    """What a change of a key does to the running allocations of a job."""

    IN_PLACE = auto()
    DESTRUCTIVE = auto()
    #: it depends on other keys; a rule in daemon/jobspec/updates.py decides.
    CONDITIONAL = auto()


class Permitted(Enum):
    """A key that jobs in a restricted namespace may set."""

    #: no value can reach the node's loopback interface, or a port, a name, a file or the capacity of somebody else.
    ALLOWED = auto()
    #: a rule in daemon/jobspec/rules/restricted.py or daemon/server/places.py checks the value.
    LIMITED = auto()


class Refused(NamedTuple):
    """A key that jobs in a restricted namespace may not set. `what`: a plural noun for the error message."""

    what: str
    advice: str = ""


class Member(Struct, frozen=True, kw_only=True):
    """What keys and inner blocks have in common."""

    #: the field of the struct; None: the one with this name and perhaps a unit; "": a builder handles the member.
    field: str | None = None
    #: Nomad's name in JSON, if it does not follow from the field; and further names that are accepted there.
    api: str = ""
    aliases: tuple[str, ...] = ()
    #: None: as its block says. A function makes a change destructive if its result for the value changes.
    update: Update | Callable[[Any], Any] | None = None
    #: Nomad lacks it, so Nomad's clients drop it from a job that they send back.
    own: bool = False
    #: it exists only in JSON.
    hidden: bool = False
    #: set by `block`: the annotation and the default of the field.
    type: Any = None
    initial: Any = None

    @property
    def json_names(self) -> tuple[str, ...]:
        """The member's names in JSON; the first one is written. A member without any exists only in HCL."""
        names = (self.api, wire_name(self.field) if self.field else "", *self.aliases)
        return tuple(filter(None, names))


class Key(Member, frozen=True):
    """An attribute. `kind`: string, int, number, bool, duration, strings, map or size; "": that of its field."""

    name: str
    doc: str = ""
    restricted: Permitted | Refused | None = None
    kind: str = ""
    #: for the reference, where the field's default would mislead. In backticks it is a value that files can have.
    default: str = ""


class Child(Member, frozen=True):
    """A block inside a block. `block` None: it is free-form, and is read as one object."""

    name: str
    block: BlockDef | None
    #: None: the keys of its block say it.
    restricted: Permitted | Refused | None = None
    #: of a free-form block; any other has its own.
    doc: str = ""
    #: it may be repeated. `block` sets this and `labels` for a member that has a field.
    many: bool = False
    labels: int = 0
    #: the kind of block that is implied around it, with the same label.
    within: str = ""
    #: its name in the output of `job plan`; by default that of its field, or its own if it may be repeated.
    title: str = ""


class BlockDef(Struct, frozen=True, dict=True, eq=False):
    """A block with its keys and inner blocks."""

    name: str
    keys: tuple[Key, ...] = ()
    children: tuple[Child, ...] = ()
    doc: str = ""
    struct: Any = None
    #: the field that gets the block's label.
    label: str = ""
    #: the fields that identify one of several blocks without labels; none: its position does.
    match: tuple[str, ...] = ()
    #: the default for its members.
    update: Update | None = None

    def key(self, name: str) -> Key | None:
        return self._keys_by_name.get(name)

    def child(self, name: str) -> Child | None:
        return self._children_by_name.get(name)

    def readable_children(self, *, is_json: bool) -> dict[str, Child]:
        """The inner blocks that a file may have, by name."""
        return self._children_in_json if is_json else self._children_in_hcl

    @cached_property
    def _children_in_hcl(self) -> dict[str, Child]:
        return {child.name: child for child in self.children if not child.hidden}

    @cached_property
    def _children_in_json(self) -> dict[str, Child]:
        return self._children_by_name | self._children_in_hcl

    @property
    def members(self) -> tuple[Key | Child, ...]:
        """The keys, then the inner blocks."""
        return (*self.keys, *self.children)

    @cached_property
    def linked(self) -> dict[str, Key | Child]:
        """The members that have a field, by that field."""
        return {each.field: each for each in self.members if each.field}

    def walk(self) -> Iterator[BlockDef]:
        """This block and all blocks inside it, each as often as it is used."""
        yield self
        for child in self.children:
            if child.block is not None:
                yield from child.block.walk()

    @cached_property
    def _keys_by_name(self) -> dict[str, Key]:
        return {key.name: key for key in self.keys}

    @cached_property
    def _children_by_name(self) -> dict[str, Child]:
        return {child.name: child for child in self.children}


def block(name: str, doc: str, *members: Key | Child, struct: Any = None, **options: Any) -> BlockDef:
    """Declare a block, and link its members to the fields of `struct`. `options`: further fields of `BlockDef`."""
    defaults = _defaults(struct) if struct is not None else {}
    keys_ = tuple(_typed(_linked(each, struct, defaults)) for each in members if isinstance(each, Key))
    children = tuple(_counted(_linked(each, struct, defaults)) for each in members if isinstance(each, Child))
    return BlockDef(name, keys_, children, doc, struct, **options)


def keys(*names: str, **kinds: str) -> tuple[Key, ...]:
    """Declare keys that have no entry in the reference: by name if they have a field, otherwise with their kind."""
    return (*map(Key, names), *(Key(name, kind=kind, field="") for name, kind in kinds.items()))


_SUFFIXES = ("", "_ns", "_s", "_mb", "_bytes", "s")
_KINDS = {str: "string", int: "int", float: "number", bool: "bool", tuple: "strings", dict: "map"}


def _defaults(struct: Any) -> dict[str, Any]:
    # msgspec.structs.fields would evaluate all annotations, and every command that reads a job would wait for it
    fields, given = struct.__struct_fields__, struct.__struct_defaults__
    padded = (NODEFAULT,) * (len(fields) - len(given)) + given
    return {
        name: each.factory() if hasattr(each, "factory") else each
        for name, each in zip(fields, padded, strict=True)
    }


def _linked[M: (Key, Child)](member: M, struct: Any, defaults: dict[str, Any]) -> M:
    if struct is None or member.field == "":
        return member
    names = [member.field] if member.field else [member.name + suffix for suffix in _SUFFIXES]
    field = next((name for name in names if name in defaults), None)
    if field is None:
        raise TypeError(f'{struct.__name__} has no field for "{member.name}": add one, or pass field=')
    return replace(member, field=field, type=struct.__annotations__[field], initial=defaults[field])


def _typed(key: Key) -> Key:
    if key.kind or not key.field:
        return key if key.kind else replace(key, kind="string")
    if key.field.endswith(("_ns", "_s")):
        return replace(key, kind="duration")
    if key.field == f"{key.name}_bytes":
        return replace(key, kind="size")
    type_ = get_args(key.type)[0] if isinstance(key.type, UnionType) else key.type
    return replace(key, kind=_KINDS.get(get_origin(type_) or type_, "string"))


def _counted(child: Child) -> Child:
    if child.block is None or not child.field:
        return child
    origin = get_origin(child.type)
    many = origin in (tuple, dict)
    title = child.title or wire_name(child.name if many else child.field)
    return replace(child, many=many, labels=int(origin is dict or bool(child.block.label)), title=title)
