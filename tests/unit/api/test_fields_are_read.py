"""Every field of every request is read by some function that takes this request."""

import ast
from collections import defaultdict
from pathlib import Path

import pytest

import daemon
from daemon.api import catalog as api
from daemon.api.base import Query, Write
from daemon.api.resource import PlainResource, payload_field

COMMON = {*Query.__struct_fields__, *Write.__struct_fields__}


def attributes_read():
    """Name of a type -> what functions read of their parameters of that type."""
    found = defaultdict(set)
    for package in ("server", "node", "agent"):
        for path in (Path(daemon.__file__).parent / package).rglob("*.py"):
            text = path.read_text()
            for function in ast.walk(ast.parse(text)) if "request" in text else ():
                if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
                    for parameter in function.args.args:
                        for kind in ast.unparse(parameter.annotation or ast.Constant("")).split(" | "):
                            found[kind.rpartition(".")[2]] |= read_of(function, parameter.arg)
    return found


def read_of(function, name):
    nodes = (each for each in ast.walk(function) if isinstance(each, ast.Attribute))
    return {each.attr for each in nodes if getattr(each.value, "id", "") == name}


def read_by_shared_handlers():
    """Operation -> the field that the handlers of all resources read with `payload`."""
    return {
        operation.name: payload_field(operation.request)
        for each in api.RESOURCES
        for operation in (each.get, each.delete, *([each.put] if isinstance(each, PlainResource) else []))
    }


@pytest.mark.thorough
def test_no_field_of_a_request_is_ignored():
    read, shared, ignored = attributes_read(), read_by_shared_handlers(), set()
    for operation in api.OPERATIONS.values():
        # the pipeline reads the fields that name the target and the caller
        needs = operation.needs
        known = COMMON | {getattr(each, "field", "") for each in (needs, getattr(needs, "of", None))}
        known = known.union(
            {shared.get(operation.name)}, *(read[kind.__name__] for kind in operation.request.__mro__)
        )
        ignored |= {
            f"{operation.name}: {name}" for name in operation.request.__struct_fields__ if name not in known
        }
    assert not ignored, sorted(ignored)
