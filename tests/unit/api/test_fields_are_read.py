"""Every field of every request is read by some function or class that takes this request."""

import ast
from collections import defaultdict
from pathlib import Path

import pytest

import daemon
from daemon.api import catalog as api
from daemon.api.access import OwnKey
from daemon.api.base import Query, Write
from daemon.api.resource import PlainResource, payload_field

COMMON = {*Query.__struct_fields__, *Write.__struct_fields__}


def attributes_read():
    """Name of a type -> what is read of the parameters and fields of that type."""
    found = defaultdict(set)
    for package in ("server", "node", "agent", "health"):
        for path in (Path(daemon.__file__).parent / package).rglob("*.py"):
            text = path.read_text()
            for scope in ast.walk(ast.parse(text)) if "request" in text or "query" in text else ():
                for name, annotation in annotated_names(scope):
                    for kind in ast.unparse(annotation).split(" | "):
                        found[kind.rpartition(".")[2]] |= read_of(scope, name)
                    # a step of admission gets the request inside its submission
                    if ast.unparse(annotation) == "Submission":
                        found["JobRequest"] |= read_of(scope, f"{name}.request") | read_of(scope, "request")
                    if ast.unparse(annotation) == "Attempt":
                        found["JobOutcomeQuery"] |= read_of(scope, f"{name}.query")
    return found


def annotated_names(scope):
    """The parameters of a function, or the fields of a class."""
    if isinstance(scope, ast.FunctionDef | ast.AsyncFunctionDef):
        return [(each.arg, each.annotation) for each in scope.args.args if each.annotation]
    if isinstance(scope, ast.ClassDef):
        fields = (each for each in scope.body if isinstance(each, ast.AnnAssign))
        return [(f"self.{each.target.id}", each.annotation) for each in fields]
    return []


def read_of(scope, name):
    nodes = (each for each in ast.walk(scope) if isinstance(each, ast.Attribute))
    return {each.attr for each in nodes if dotted_name(each.value) == name}


def dotted_name(node):
    if isinstance(node, ast.Attribute):
        return f"{dotted_name(node.value)}.{node.attr}"
    return getattr(node, "id", "")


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
        if isinstance(needs, OwnKey):
            known.add("key")
        known = known.union(
            {shared.get(operation.name)}, *(read[kind.__name__] for kind in operation.request.__mro__)
        )
        ignored |= {
            f"{operation.name}: {name}" for name in operation.request.__struct_fields__ if name not in known
        }
    assert not ignored, sorted(ignored)
