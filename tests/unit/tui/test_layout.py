"""The text of commands, laid out for a width."""

from __future__ import annotations

import pytest
from rich.text import Text

from daemon.cli.text import pairs
from tui.layout import paragraphs_in_columns, report

PAIRS = [(f"Key {number}", f"value-{number}") for number in range(12)]


def plain(lines):
    return [line.plain for line in lines]


@pytest.mark.parametrize(("width", "height"), [(20, 12), (40, 6), (60, 4), (200, 4)])
def test_pairs_take_as_many_columns_as_fit(width, height):
    lines = plain(report([*map(Text, pairs(PAIRS))], width))
    assert len(lines) == height and max(map(len, lines)) <= width
    assert sorted(word for line in lines for word in line.split() if "-" in word) == sorted(
        dict(PAIRS).values()
    )


def test_sentences_and_values_are_wrapped_and_tables_are_not():
    words, row = 8 * "word ", "a  b  " + 40 * "c"
    lines = plain(report([Text(f"  {words}"), Text(row), Text(f"Key = {words}")], 30))
    assert [line.rstrip() for line in lines[1:3]] == ["  word word word", row] and lines[4].startswith(
        "     word"
    )


def test_a_paragraph_goes_below_the_shortest_column():
    lines = [*map(Text, ["a", "a", "a", "a", "", "b", "", "c"])]
    assert plain(paragraphs_in_columns(lines, 5))[:4] == ["a   b", "a", "a   c", "a"]
