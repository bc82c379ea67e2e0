"""Files of variables: nothing in them is dropped or changed, and what is printed reads back."""

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from daemon.cli import variable_file
from daemon.model.errors import InvalidInput
from daemon.model.security.variable import Variable
from tests.support.banks import examples


def read(tmp_path, text):
    (tmp_path / "spec").write_text(text)
    return variable_file.read_variable(str(tmp_path / "spec"))


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ('items { a = "1" }\nitems { b = "2" }', 'spec:2:1: "items" is given twice'),
        ('items = { a = "1" }\nitems { b = "2" }', "twice"),
        ('{"Items": {"a": "1"}, "items": {"b": "2"}}', "twice"),
        ('path = "a"\npath = "b"', "twice"),
        ('items {\n a = "1"\n a = "2"\n}', "twice"),
        ('items = {\n a = "1"\n a = "2"\n}', "twice"),
        ('items {\n "a" = "1"\n "a" = "2"\n}', "twice"),
        ('"items" = {\n "a" = "1"\n "a" = "2"\n}', "twice"),
        ('items {\n db {\n a = "1"\n }\n}', "spec:2:2: the item 'db' is text"),
        ('items "db" {\n a = "1"\n}', "has no label"),
        ('path = ["a"]', "path is text"),
        ("items { a = null }", "is text, not null"),
        ('modify_index = "7"', "is a whole number"),
    ],
)
def test_what_would_be_lost_is_an_error(tmp_path, text, why):
    with pytest.raises(InvalidInput, match=why):
        read(tmp_path, text)


@pytest.mark.parametrize(
    "form",
    [
        "items {{\n a = {}\n}}",
        "items = {{ a = {} }}",
        '"items" {{\n "a" = {}\n}}',
        '{{"Items": {{"a": {}}}}}',
    ],
)
def test_a_value_without_quotes_is_stored_as_it_is_written(tmp_path, form):
    # each dialect refuses some forms of numbers
    values = ["1.10", "-0.50", "true", "9" * 23, "1e3" if "Items" in form else "0123"]
    assert [read(tmp_path, form.format(value)).items["a"] for value in values] == values


_TEXT = st.lists(
    st.sampled_from(["$", "%", "{", "}", "${", "\\", '"', "\n", "\b", "~"]) | st.sampled_from("aé🎉\0\u2028")
)


@settings(
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
    max_examples=examples(60),
)
@given(st.dictionaries(_TEXT.map("".join).filter(bool), _TEXT.map("".join), max_size=3))
@example({"for": "Sale 🎉\b\f\0\x7f", "null": "$${a} %%{b} $", "true": "“a”\u00a0\r\n", "if": "${a}"})
def test_what_is_printed_as_hcl_reads_back(tmp_path, items):
    text = "\n".join(variable_file.hcl(Variable(path="a", items=items)))
    assert read(tmp_path, text).items == items
