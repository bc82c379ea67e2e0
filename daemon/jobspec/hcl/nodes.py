"""Syntax nodes of HCL2: expressions, and bodies that are not evaluated yet. Pure.

Theory: python-hcl2's tree is made for writing files; these nodes are made for evaluation. Every node knows its range.
"""

from typing import Any

from msgspec import Struct

from daemon.jobspec.diagnostics import Diagnostic
from daemon.jobspec.source import Range


class Node(Struct, eq=False, gc=False):
    """Any expression."""

    range: Range


class Literal(Node):
    """A number, true, false, null, or a string without interpolation."""

    value: Any


class Broken(Node):
    """An expression that could not be parsed. Its error is in `RawBody.found`."""


class Template(Node):
    """A string with interpolations and directives. `parts` are strings, expressions, TemplateIf, TemplateFor."""

    parts: list[str | Node]


class TemplateIf(Node):
    """`%{ if c }..%{ else }..%{ endif }`."""

    condition: Node
    then: list[str | Node]
    otherwise: list[str | Node]


class TemplateFor(Node):
    """`%{ for k, v in c }..%{ endfor }`."""

    names: list[str]
    collection: Node
    body: list[str | Node]


class Name(Node):
    """The first name of a reference: `var`, `local`, `each`, an iterator, or a name that is resolved at run time."""

    name: str


class GetAttr(Node):
    """`object.name`."""

    object: Node
    name: str
    name_range: Range


class Index(Node):
    """`object[key]`, and `object.0`."""

    object: Node
    key: Node


class Splat(Node):
    """`list[*].a.b` and `list.*.a`: applies the steps to each element."""

    object: Node
    steps: list[tuple[Range, str | Node]]


class Call(Node):
    """`name(arguments)`. With `expand`, the last argument is a list of further arguments."""

    name: str
    name_range: Range
    arguments: list[Node]
    expand: bool


class TupleNode(Node):
    """`[a, b]`."""

    items: list[Node]


class ObjectNode(Node):
    """`{ key = value }`."""

    items: list[tuple[Node, Node]]


class For(Node):
    """`[for ...]` (key is None) and `{for ... : key => value}`."""

    names: list[str]
    collection: Node
    key: Node | None
    value: Node
    condition: Node | None
    group: bool


class Unary(Node):
    """`-x`, `!x`."""

    operator: str
    operand: Node


class Binary(Node):
    """`first op operand op operand ...`: operators of one precedence, evaluated from the left."""

    first: Node
    rest: list[tuple[str, Node]]


class Conditional(Node):
    """`c ? a : b`."""

    condition: Node
    then: Node
    otherwise: Node


class RawAttribute(Struct, eq=False, gc=False):
    """`name = expression`."""

    name: str
    name_range: Range
    expression: Node


class RawBlock(Struct, eq=False, gc=False):
    """`type label { ... }`."""

    type: str
    range: Range
    labels: list[tuple[str, Range]]
    body: RawBody


class RawBody(Struct, eq=False, gc=False):
    """Attributes and blocks in the order of the text."""

    range: Range
    attributes: list[RawAttribute] = []
    blocks: list[RawBlock] = []
    loose: bool = False
    #: only in the top-level body: errors in strings, labels and heredocs, which the grammar does not detect.
    found: list[Diagnostic] = []
