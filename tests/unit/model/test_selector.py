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
""".strip().splitlines()
FALSE = ['value.team == "web"', "de in list.groups", "(n == 3 or n == 1) and n == 2", "not n == 3 and n == 1",
         'missing == ""', "list.groups matches dev", "x in n"]  # fmt: skip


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
        ("(" * 40 + "a == b", "at most 32 levels"),
        pytest.param("a == " + "b" * 5000, "at most 4096", id="long"),
    ],
)
def test_mistakes(text, said):
    with pytest.raises(InvalidInput, match=said):
        parse(text)


WORDS = (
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
