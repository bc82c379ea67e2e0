"""Whatever a client sends, the service gets nothing but one request for an exposed path."""

from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.proxy.expose import HEAD_MAX, Refused, forwarded
from tests.support.banks import examples

PIECES = [
    b"GET ",
    b"/ok",
    b"/no",
    b"?",
    b" HTTP/1.1",
    b"\r\n",
    b"\n",
    b"Host: a",
    b"Transfer-Encoding: chunked",
    b" ",
]


@settings(max_examples=examples(100, 20_000))
@given(st.lists(st.sampled_from(PIECES) | st.binary(max_size=4), max_size=12), st.booleans())
def test_any_bytes(pieces, begins_well):
    data = b"GET /ok HTTP/1.1\r\nHost: a\r\n" * begins_well + b"".join(pieces) + b"\r\n\r\n"
    with suppress(Refused):
        if found := forwarded(data, {"/ok": 80}):
            assert found[1].split()[1].partition(b"?")[0] == b"/ok"
            assert found[1].count(b"\r\n\r\n") == 1 and found[1].endswith(b"connection: close\r\n\r\n")


def test_a_head_has_a_limit():
    assert forwarded(b"GET /ok HTTP/1.1\r\nA: " + b"a" * 100, {"/ok": 80}) is None
    with pytest.raises(Refused) as refused:
        forwarded(b"GET /ok HTTP/1.1\r\nA: " + b"a" * HEAD_MAX, {"/ok": 80})
    assert refused.value.answer.startswith(b"HTTP/1.1 400")
