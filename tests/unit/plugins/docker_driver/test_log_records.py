"""The formats of the engines' log files. The system tests compare them with real engines."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from plugins.docker_driver.logframes import FrameError, Message, Position, Resume, Seen
from plugins.docker_driver.logrecords import CRI, JSON, LOCAL

STAMP = "2027-01-10T07:00:00.500000000Z"
#: the same time as a varint of nanoseconds.
NANOSECONDS = bytes.fromhex("808af7d19ac9d5fc18")


def sized(record):
    return len(record).to_bytes(4) + record + len(record).to_bytes(4)


#: each has a piece of a line on stderr, and then its end.
FILES = {
    "cri": (CRI, b"2027-01-10T08:00:00.5+01:00 stderr P a \n2027-01-10T07:00:00.5Z stderr F b\n"),
    "json": (
        JSON,
        b'{"log":"a ","stream":"stderr","time":"2027-01-10T07:00:00.5Z"}\n'
        b'{"log":"b\\n","stream":"stderr","attrs":{"x":"y"},"time":"2027-01-10T07:00:00.5Z"}\n',
    ),
    "local": (
        LOCAL,
        sized(b"\n\x06stderr\x10" + NANOSECONDS + b"\x1a\x02a  \x01*\x02\x18\x01")
        + sized(b"\n\x06stderr\x10" + NANOSECONDS + b"\x1a\x01b \x01*\x04\x08\x01\x18\x02"),
    ),
}
formats = pytest.mark.parametrize(("form", "content"), FILES.values(), ids=FILES)


@formats
def test_a_file_gives_its_messages_wherever_a_read_ends(form, content):
    for end in range(len(content) + 1):
        first, size = form.split(content[:end])
        rest, _ = form.split(content[size:])
        messages = [form.parse(record) for record in first + rest]
        assert messages == [Message("stderr", STAMP, b"a "), Message("stderr", STAMP, b"b\n")]


@formats
@given(at=st.integers(0, 150), damage=st.binary(max_size=12), lost=st.integers(0, 12))
def test_damage_raises_nothing_but_a_frame_error(form, content, at, damage, lost):
    with suppress(FrameError):
        records, _ = form.split(content[:at] + damage + content[at + lost :])
        assert all(len(form.parse(record).stamp) == len(STAMP) for record in records)


def test_a_position_in_whole_seconds_continues_in_a_file_with_fractions():
    resume = Resume(Position(stdout=Seen("2027-01-10T07:00:00.000000000Z", count=2, is_whole=True)))
    lines = b"".join(b"2027-01-10T07:00:00.%dZ stdout F %d\n" % (tenth, tenth) for tenth in (3, 4, 5))
    assert resume.accept(list(map(CRI.parse, CRI.split(lines)[0]))) == {"stdout": b"5\n"}
    assert resume.gap is None


@formats
def test_the_zeros_of_a_power_loss_are_damage(form, content):
    with pytest.raises(FrameError):
        list(map(form.parse, form.split(bytes(100) + content)[0]))
