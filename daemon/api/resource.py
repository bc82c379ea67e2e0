"""How a kind of stored object is declared. Pure.

Theory: a `Resource` names the table and the four operations of a kind whose objects have one key, such as quotas. The
handlers that list, get and delete, the replication between regions, completion and `encamp apply` work from it. For
that, each message of these operations has the object, the objects or the key as its first field.

A `PlainResource` is a kind without rules between its objects and others, so nearly all of its code is derived.

Not here: the list of the kinds (resources.py); who may see an object (daemon/server/endpoints/resource.py).
"""

import builtins
from collections.abc import Callable, Iterable
from typing import Any

import msgspec

from daemon.api.base import Answer, Query, Write
from daemon.api.operation import Operation
from daemon.model.levels import OLDEST_LEVEL
from daemon.model.security.acl import check_name


class Resource[R](msgspec.Struct, frozen=True, kw_only=True, eq=False):
    """One kind of stored object."""

    #: for messages, such as "node pool".
    noun: str
    #: the struct that clients and other regions get. It has `create_index` and `modify_index`.
    row: type[R]
    #: the field that identifies an object.
    key: str = "name"
    #: the name of its table in snapshots, and the topic under which changes of that table are reported.
    table: str
    topic: str
    #: the group of its commands, such as "node pool".
    command: str
    #: `encamp apply` reads files named NAME.SUFFIX.hcl; "": it does not manage this kind.
    suffix: str = ""
    list: Operation[Any, Any]
    get: Operation[Any, Any]
    put: Operation[Any, Any]
    delete: Operation[Any, Any]

    def key_of(self, row: Any) -> str:
        """The key of an object, in any of its forms."""
        return str(getattr(row, self.key))

    def rows(self, pages: Iterable[Answer]) -> builtins.list[Any]:
        """The objects in the answers of `list`, which may be stubs."""
        return [row for page in pages for row in payload(page)]


class PlainResource[R](Resource[R], frozen=True, kw_only=True, eq=False):
    """A kind that also gets its table, log commands, `put` handler, routes, file format, commands and UI tables."""

    plural: str
    #: the fields that lists show after the key.
    columns: tuple[str, ...]
    #: the feature level that has added it.
    since: int = OLDEST_LEVEL
    #: raises InvalidInput for an object that must not be stored.
    check: Callable[[R], object] = lambda row: None

    @property
    def title(self) -> str:
        """The heading of its list."""
        return self.plural[0].upper() + self.plural[1:]

    def validate(self, row: R) -> None:
        """Raises: InvalidInput."""
        check_name(self.noun, self.key_of(row))
        self.check(row)


def label_of(field: str) -> str:
    """The title of a field in a table: `expire_time_ns` is "Expire Time"."""
    return field.removesuffix("_ns").replace("_", " ").title().strip()


def payload_field(message: type[msgspec.Struct]) -> str:
    """The first field that a request or an answer does not inherit from its base."""
    base = next(each for each in (Answer, Query, Write) if issubclass(message, each))
    return message.__struct_fields__[len(base.__struct_fields__)]


def payload(message: msgspec.Struct) -> Any:
    """The value of the message's `payload_field`."""
    return getattr(message, payload_field(type(message)))


def with_payload(message: type[msgspec.Struct], value: object) -> dict[str, Any]:
    """The keyword argument that sets the message's `payload_field`."""
    return {payload_field(message): value}
