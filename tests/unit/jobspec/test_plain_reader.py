"""The quick reader of plain HCL2 makes the nodes that the grammar makes, or leaves the text to it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from daemon.folders.text import NotText, read_text
from daemon.jobspec.diagnostics import DiagnosticError
from daemon.jobspec.hcl import build
from daemon.jobspec.hcl.nodes import Literal, Node, RawAttribute, RawBlock, RawBody, Unary
from daemon.jobspec.hcl.plain import NotPlain, read_plain_body
from daemon.jobspec.source import Range, Source
from tests import ROOT

FILES = sorted([*(ROOT / "contrib").rglob("*.hcl"), *(ROOT / "tests/unit/jobspec/cases").rglob("*.hcl")])


def picture(held):
    """Everything in a node, with its places."""
    if isinstance(held, Range):
        return (held.start, held.end)
    if isinstance(held, Unary) and held.operator == "-" and isinstance(held.operand, Literal):
        # the grammar has a sign as an operator, and the quick reader as a part of the number
        return ("Literal", {"value": picture(-held.operand.value), "range": picture(held.range)})
    if isinstance(held, Node | RawBody | RawBlock | RawAttribute):
        fields = held.__struct_fields__
        return (type(held).__name__, {name: picture(getattr(held, name)) for name in fields})
    if isinstance(held, list | tuple):
        return [picture(each) for each in held]
    return (type(held).__name__, held)


def by_the_grammar(source):
    tree = build.parse_tree(source, source.text)
    return build._Builder(source, 0).body(tree.children[0], source.range(0, len(source.text)))


def same(text):
    """Whether the quick reader took it; then the grammar must agree."""
    source = Source("x.hcl", text)
    try:
        quick = read_plain_body(source, lambda a, b: build.read_expression(source, a, b, 1))
    except NotPlain, DiagnosticError:
        return False
    assert picture(quick) == picture(by_the_grammar(source))
    return True


def test_it_agrees_with_the_grammar_on_all_files():
    taken = 0
    for path in FILES:
        try:
            taken += same(read_text(path.read_bytes()))
        except NotText:
            continue
    assert taken > len(FILES) / 2


VALUES = (
    *(
        '"a"',
        '"${var.x}-$5 100%"',
        '"\\"q\\"\\n"',
        "1",
        "-1",
        "-12",
        "- 1",
        "1.50",
        "-2.0",
        "true",
        "null",
        "var.a.b-c",
    ),
    *(
        "[1, 2,]",
        "[\n]",
        '{ a = 1, "b" : [x] }',
        "{\n a = 1 # c\n b = 2\n}",
        "{a = 1 b = 2}",
        "<<A\n x\n  ${y}\nA",
    ),
    *(
        "<<-A\n  x\n   A",
        "<<A\n x\nA \t",
        "1 + 2",
        "f(1)",
        '"a" "b"',
        "x ? 1 : 2",
        "a[0]",
        "$",
        '"$${a}"',
        "1.",
        "01",
        "a.0",
        "a.*.b",
    ),
    *("/* c */ 1", "-x"),
)
NAMES = ("a", "for", "b-c", "if", "x {\n y", 'job "j" z {\n c')
ENDS = ("\n", " ", " # c\n", " // c\n", " /* c */ ", "\n\n")
ITEMS = st.tuples(st.sampled_from(NAMES), st.sampled_from(VALUES), st.sampled_from(ENDS))


@given(st.lists(ITEMS, max_size=5))
def test_it_agrees_on_whatever_it_takes(items):
    text = ""
    for name, value, end in items:
        text += f"{name} = {value}{end}" + ("}\n" if "{" in name else "")
    same(text)


@pytest.mark.parametrize("text", ["a = 1\n", 'job "x" {\n  group "g" {}\n}\n', "", "# nothing\n"])
def test_plain_texts_are_taken(text):
    assert same(text)
