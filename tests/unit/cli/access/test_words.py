"""The arguments of `forward` and `cp`."""

from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.cli.access import port_pairs
from daemon.cli.access.places import parse_places
from daemon.model.errors import InvalidInput
from tests.support.banks import examples


def test_ports():
    words = ("5432", "0:80/tcp", "8080:encamp-route-80", "http")
    expected = [(None, "5432"), (0, "80"), (8080, "encamp-route-80"), (None, "http")]
    assert [port_pairs.parse(word) for word in words] == expected


@pytest.mark.parametrize("word", ["", "0", "70000", "70000:80", "53/udp", "80:host:80", "http:80", "80:"])
def test_what_is_no_port(word):
    with pytest.raises(InvalidInput):
        port_pairs.parse(word)


def test_places():
    assert parse_places("./a:b", "shop/db:/tmp/c:d") == (("", "./a:b"), ("shop/db", "/tmp/c:d"))
    assert parse_places("8a1f:", "out") == (("8a1f", "."), ("", "out"))


@pytest.mark.parametrize("words", [("a", "b"), ("a:x", "b:y"), ("-", "b:y"), ("a:x", "")])
def test_one_side_is_a_task_and_the_other_a_local_path(words):
    with pytest.raises(InvalidInput):
        parse_places(*words)


@settings(max_examples=examples(100, 20_000))
@given(st.text("0169:/.-a²"), st.text())
def test_any_words_are_read_or_refused(first, second):
    with suppress(InvalidInput):
        assert 0 <= (port_pairs.parse(first).local or 0) <= 65535
    with suppress(InvalidInput):
        assert all(place.path for place in parse_places(first, second))
