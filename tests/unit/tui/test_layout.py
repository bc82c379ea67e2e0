"""The reports of commands, laid out for a width."""

import pytest
from rich.text import Text

from daemon.cli.terminal.text import Spans, Styled, pairs, render, section, table
from tui.layout import arranged, entries, paragraphs_in_columns, starting_at

PAIRS = [(f"Key {number}", f"value-{number}") for number in range(12)]


def plain(lines):
    return [line.plain for line in lines]


@pytest.mark.parametrize(("width", "height"), [(20, 12), (40, 6), (60, 4), (200, 4)])
def test_pairs_take_as_many_columns_as_fit(width, height):
    lines = plain(arranged(entries(pairs(PAIRS)), width))
    assert len(lines) == height and max(map(len, lines)) <= width
    assert sorted(word for line in lines for word in line.split() if "-" in word) == sorted(
        dict(PAIRS).values()
    )


def test_sentences_and_values_are_wrapped_and_tables_are_not():
    words, row = 8 * "word ", "a  b  " + 40 * "c"
    report = [f"  {words}", *table(row.split(), []), *pairs([("Key", words)])]
    lines = plain(arranged(entries(report), 30))
    assert [line.rstrip() for line in lines[1:3]] == ["  word word word", row] and lines[4].startswith(
        "     word"
    )


def test_the_text_of_users_stays_text():
    text = "a = [red]b\x1b[31m"
    report = [text, Spans(text), *pairs([(text, text)]), *table(["H"], [[text]])]
    lines = arranged(entries(report), 80)
    shown = text.replace("\x1b", " ")
    assert plain(lines) == [shown, shown, f"{shown}  {shown}", "H", shown]
    assert {span.style for line in lines for span in line.spans} == {"dim", "bold"}


def test_both_renderers_show_the_same_lines():
    rows = [[Styled("running", "green"), ""], ["x", "y"]]
    report = [
        Spans("a ", Styled("b", "red")),
        *section("Title", table(["One", "Two"], rows)),
        *section("No", []),
    ]
    assert plain(arranged(entries(report), 80)) == render(report)


def test_a_section_comes_first():
    report = ["Events of a user", *section("Facts", ["a"]), *section("Events", ["b"])]
    assert render(starting_at(report, "Events")) == ["Events", "b", "", "Events of a user", "", "Facts", "a"]
    assert starting_at(report, "") == starting_at(report, "Other") == report


def test_a_paragraph_goes_below_the_shortest_column():
    lines = [*map(Text, ["a", "a", "a", "a", "", "b", "", "c"])]
    assert plain(paragraphs_in_columns(lines, 5))[:4] == ["a   b", "a", "a   c", "a"]
