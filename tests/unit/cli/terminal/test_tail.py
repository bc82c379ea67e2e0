"""Last lines, prefixed lines, and the way out of a session."""

import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.cli.terminal.tail import LINE_BYTES_MAX, Escape, Lines, last_lines
from daemon.model.monitoring.log_lines import only_colours
from tests.support.banks import examples


@pytest.mark.parametrize(
    ("data", "count", "expected"),
    [
        (b"", 3, b""),
        (b"a\nb\nc\n", 2, b"b\nc\n"),
        (b"a\nb\nc", 2, b"b\nc"),
        (b"a\nb\n", 9, b"a\nb\n"),
        (b"a\n\n\n", 2, b"\n\n"),
        (b"a\nb\n", 0, b""),
    ],
)
def test_last_lines(data: bytes, count: int, expected: bytes) -> None:
    assert last_lines(data, count) == expected


@given(st.binary(max_size=50).map(lambda data: data.replace(b"\r", b"\n")), st.integers(1, 9))
def test_last_lines_like_a_list(data: bytes, count: int) -> None:
    lines = [line + b"\n" for line in data.split(b"\n")]
    lines[-1] = lines[-1][:-1]
    if not lines[-1]:
        lines.pop()
    assert last_lines(data, count) == b"".join(lines[-count:])


@given(st.lists(st.binary(max_size=20)))
def test_lines_keep_every_byte_however_it_is_cut(chunks: list[bytes]) -> None:
    cutter = Lines()
    shown = b"".join(cutter.feed(chunk) for chunk in chunks) + cutter.end()
    whole = b"".join(chunks)
    assert shown == (whole if whole.endswith(b"\n") or not whole else whole + b"\n")


def test_lines_have_a_prefix_and_are_filtered_whole() -> None:
    cutter = Lines(prefix=b"8a1f0000/web ", pattern=re.compile(rb"ERR"))
    assert cutter.feed(b"ok\nER") == b""
    assert cutter.feed(b"R one\nmore") == b"8a1f0000/web ERR one\n"
    assert cutter.end() == b""


@pytest.mark.parametrize("size", [300_000, LINE_BYTES_MAX, 3 * LINE_BYTES_MAX + 7])
@pytest.mark.parametrize("ends", [True, False])
def test_a_long_line_has_one_prefix(size: int, ends: bool) -> None:
    data = b"a\n" + b"x" * size + b"\n" * ends + b"b\n" * ends
    for pattern, kept in ((None, 3), (re.compile(b"x"), 1), (re.compile(b"[ab]"), 2)):
        cutter = Lines(prefix=b"web ", pattern=pattern)
        shown = (
            b"".join(cutter.feed(data[at : at + 65536]) for at in range(0, len(data), 65536)) + cutter.end()
        )
        lines = [b"web a", b"web " + b"x" * size, b"web b"][: 3 if ends else 2]
        wanted = [line for line in lines if pattern is None or pattern.search(line[4:])]
        assert shown.split(b"\n") == [*wanted, b""] and len(wanted) <= kept


@pytest.mark.parametrize(
    ("typed", "sent", "leave"),
    [
        (b"ls\r", b"ls\r", False),
        (b"~.", b"", True),
        (b"ls\r~.", b"ls\r", True),
        (b"a~.b", b"a~.b", False),
        (b"~~.", b"~.", False),
        (b"~x", b"~x", False),
        (b"\r~", b"\r", False),
    ],
)
def test_escape(typed: bytes, sent: bytes, leave: bool) -> None:
    for cut in range(len(typed) + 1):
        escape = Escape(b"~")
        first, left = escape.feed(typed[:cut])
        if not left:
            second, left = escape.feed(typed[cut:])
            first += second
        assert (first, left) == (sent, leave)


def test_no_escape_at_all() -> None:
    assert Escape(b"").feed(b"~.") == (b"~.", False)


@settings(max_examples=examples(100, 5000))
@given(st.lists(st.sampled_from([b"\r", b"\n", b"a", b"bc"])), st.integers(1, 5))
def test_a_progress_bar_gives_the_same_lines_in_any_pieces(parts, size):
    data = b"".join(parts)
    at_once, in_pieces = Lines(ends_at_return=True), Lines(ends_at_return=True)
    whole = at_once.feed(data) + at_once.end()
    pieces = [in_pieces.feed(data[at : at + size]) for at in range(0, len(data), size)]
    assert b"".join(pieces) + in_pieces.end() == whole
    assert whole.split() == data.split()


def test_only_a_progress_bar_is_shown_before_its_line_has_ended():
    lines = Lines(prefix=b"> ", ends_at_return=True)
    assert lines.feed(b"windows\r\n\nhalf a") + lines.progress() == b"> windows\r\n> \n"
    assert lines.feed(b" line\n\r4/100\r5/100") == b"> half a line\n> 4/100\n"
    assert (lines.progress(), lines.progress()) == (b"> 5/100\n", b"")
    assert lines.feed(b"\ndone\n") == b"> done\n"


@settings(max_examples=examples(100, 5000))
@given(
    st.lists(st.sampled_from([*b"\x1b []0;52m J \x07 \r \n \\ \xc2 \x9b [31m ] [ x".split(b" "), b"\x1b"]))
)
def test_a_terminal_gets_no_control_but_colours(parts):
    text = re.sub(r"\x1b\[[0-9;:]*m", "", only_colours(b"".join(parts)).decode())
    assert text.replace("\n", "").isprintable()
