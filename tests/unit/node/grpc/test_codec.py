"""Protocol Buffers: known bytes, round trips, and arbitrary input."""

from contextlib import suppress
from typing import Annotated

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.node.grpc.codec import Message, decode, encode
from tests.support.banks import examples


class Inner(Message, frozen=True, kw_only=True):
    number: Annotated[int, 1] = 0


class Outer(Message, frozen=True, kw_only=True):
    number: Annotated[int, 1] = 0
    text: Annotated[str, 2] = ""
    inner: Annotated[Inner | None, 3] = None
    numbers: Annotated[tuple[int, ...], 4] = ()
    pairs: Annotated[dict[str, str], 5] = {}
    flag: Annotated[bool, 20] = False


@pytest.mark.parametrize(
    ("message", "data"),
    [
        (Outer(), ""),
        (Outer(number=150), "089601"),
        (Outer(number=-1), "08ffffffffffffffffff01"),
        (Outer(text="é"), "1202c3a9"),
        (Outer(inner=Inner()), "1a00"),
        (Outer(pairs={"a": "b"}), "2a060a0161120162"),
        (Outer(flag=True), "a00101"),
    ],
)
def test_known_bytes(message, data):
    assert encode(message).hex() == data
    assert decode(bytes.fromhex(data), Outer) == message


def test_packed_lists_are_read_and_unknown_fields_skipped():
    data = bytes.fromhex("2203019601 3001 3a0141 4500000000 490000000000000000 0807")
    assert decode(data, Outer) == Outer(numbers=(1, 150), number=7)


@pytest.mark.parametrize("data", ["08", "1205c3", "1201ff", "0b", "1001", "0a00", "08" + "ff" * 11])
def test_damaged_messages_are_refused(data):
    with pytest.raises(ValueError, match=r"."):
        decode(bytes.fromhex(data), Outer)


@settings(max_examples=examples(30, 20_000))
@given(
    st.lists(st.sampled_from(list(b"\x08\x12\x1a\x22\x2a\x00\x01\x02")) | st.integers(0, 255), max_size=30)
)
def test_any_bytes_are_refused_or_survive_a_round_trip(data):
    found = Outer()
    with suppress(ValueError):
        found = decode(bytes(data), Outer)
    assert decode(encode(found), Outer) == found
