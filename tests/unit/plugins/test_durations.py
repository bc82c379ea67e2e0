"""Go's durations: every caller's parser, on any text."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from plugins.durations import MAX_NS, format_duration, nanoseconds_of, parse_duration, seconds_of


@given(st.integers(-MAX_NS, MAX_NS))
def test_a_printed_duration_is_read_back(ns):
    assert parse_duration(format_duration(ns)) == ns


@given(st.text("0123456789.+- nuµmshd", max_size=30))
def test_the_parsers_agree_on_any_text(text):
    seconds = seconds_of(text)
    if seconds is not None:
        assert nanoseconds_of(text) == pytest.approx(seconds * 1e9, rel=1e-9, abs=2)


@pytest.mark.timeout(20)
@pytest.mark.parametrize("end", ["", "s", "x"])
@pytest.mark.parametrize("part", ["1", "1.", "1s"])
def test_a_very_long_text_is_refused_at_once(part, end):
    text = part * 2_000_000 + end
    assert seconds_of(text) is None
    with pytest.raises(ValueError, match="is not a duration"):
        parse_duration(text)
