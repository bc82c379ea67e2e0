"""The least request of any operation, for tests that walk through all of them."""

from functools import cache
from typing import Any

from msgspec import inspect

from daemon.api.operation import Operation

_type_info = cache(inspect.type_info)


def least_request(operation: Operation[Any, Any], text: str, **fields: Any) -> Any:
    """A request with its required fields only; each of its strings is `text`."""
    return _least(_type_info(operation.request), text, fields)


def least_answer(operation: Operation[Any, Any]) -> Any:
    """The same for its answer."""
    return _least(_type_info(operation.response), "", {})


def _least(kind: inspect.Type, text: str, given: dict[str, Any]) -> Any:
    if isinstance(kind, inspect.StructType):
        required = {each.name: _least(each.type, text, {}) for each in kind.fields if each.required}
        return kind.cls(**required | given)
    if isinstance(kind, inspect.EnumType):
        return next(iter(kind.cls))
    values = {
        inspect.StrType: text,
        inspect.BytesType: b"",
        inspect.BoolType: False,
        inspect.VarTupleType: (),
    }
    return values.get(type(kind), 1)
