"""The language of selectors."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.model.errors import InvalidInput
from daemon.model.selector import parse
from tests.support.banks import examples

DATA = {
    "value": {"team": "web-1", "a/b": "x", "none": ""},
    "list": {"groups": ["dev", "ops"]},
    "n": 3,
    "on": True,
    "any": None,
    "groups": [{"name": "a", "tasks": [{"cpu": 1.5}, {"cpu": 2}]}, {"name": "b", "tasks": None}],
}
TRUE = r"""
value.team == "web-1"
value.team == web-1 and n == 3 and on == true
value.team != `web`
dev in list.groups and "admin" not in list.groups
list.groups contains ops and list.groups not contains op
web in value.team and team in value
value.team matches `^web-\d$` and value.team not matches "^eb"
value.none is empty and missing.field is empty and list.groups is not empty
value["a/b"] == x and "/value/a~1b" == x and list["groups"].1 == ops
n == 3 or n == 1 and n == 2
not n == 1 and not (n == 1 or n == 2)
any is nil and value.absent is nil and value.none is not nil
on == "True" and on != 0 and n == 3.0 and n == "3" and n != three
any groups as g { g.name == a and any g.tasks as g { g.cpu == 1.5 } and g.name == a }
all groups as i, g { i == 1 or g.tasks is not empty } and all any as x { x == 1 }
any value as k { k == team } and any value as _, v { v == x and n == 3 }
""".strip().splitlines()
FALSE = ['value.team == "web"', "de in list.groups", "(n == 3 or n == 1) and n == 2", "not n == 3 and n == 1",
         'missing == ""', "list.groups matches dev", "x in n", "all groups as g { g.name == a }",
         "any any as x { n == 3 }", "any groups as g { n == 3 } and g.name == a", "n is nil"]  # fmt: skip


@pytest.mark.parametrize("text", ["", *TRUE, *FALSE])
def test_meaning(text):
    assert parse(text).matches(DATA) is (text not in FALSE)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("a = b", "'=' at column 3; expected =="),
        ("a == b c", "'c' at column 8; expected `and`"),
        ("(a == b", "the end at column 8; expected `\\)`"),
        ('a == "b', "column 6; expected a value"),
        ("a matches `(`", "column 11; expected a regular expression"),
        (r'a matches "\d"', "backquotes"),
        ("a == b and", "the name of a field"),
        ("a is full", "expected `empty` or `nil`"),
        ("any a as x { x == 1", "expected `}`"),
        ("any a as { x == 1 }", "a name for the items"),
        pytest.param(" or ".join(["a matches b"] * 33), "at most 32 regular", id="patterns"),
        ("(" * 40 + "a == b", "at most 32 levels"),
        pytest.param("a == " + "b" * 5000, "at most 4096", id="long"),
    ],
)
def test_mistakes(text, said):
    with pytest.raises(InvalidInput, match=said):
        parse(text)


def test_the_work_for_one_object_is_limited():
    selector = parse("all a as x { " * 20 + "x == 1" + " }" * 20)
    assert selector.fields == (("a",),) * 20 and selector.matches({"a": [1]})
    with pytest.raises(InvalidInput, match="more than 20000 steps"):
        selector.matches({"a": [1, 1, 1]})


WORDS = ["any groups as g {", "all value as k , v {", "g.name", *"any all as nil { } ,".split()] + (
    r'and or not in is empty contains matches == != ( ) [ ] n list.groups .0 "/n" "\ud800" `(` " \ ²'.split()
)


@settings(max_examples=examples(60, 20_000), deadline=None)
@given(st.lists(st.sampled_from(WORDS) | st.sampled_from(TRUE) | st.text(max_size=3), max_size=9))
def test_any_text_is_refused_or_decides(words):
    try:
        selector = parse(" ".join(words))
    except InvalidInput:
        return
    assert selector.matches(DATA) in (True, False)
