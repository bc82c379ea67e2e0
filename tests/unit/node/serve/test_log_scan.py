"""A search in one log: each wanted line once and whole, in both directions, whatever the pages and files."""

import os
import random

import pytest
from msgspec.structs import replace

from daemon.api.log_search import LogScanRequest
from daemon.model.errors import InvalidInput
from daemon.model.monitoring.log_lines import LineFilter, Matcher
from daemon.node.serve import log_scan
from daemon.node.serve.log_scan import LogScanner
from plugins.logs.times import RECORD, index_name
from tests.support.banks import bank

REQUEST = LogScanRequest(id="", alloc_id="", task="t", type="stdout", page_bytes=300)


def write(root, number, lines):
    """`lines`: (time, bytes)."""
    folder = root / "alloc/logs"
    folder.mkdir(parents=True, exist_ok=True)
    with (
        (folder / f"t.stdout.{number}").open("ab") as log,
        (folder / index_name("t.stdout", number)).open("ab") as index,
    ):
        for time_ns, line in lines:
            index.write(RECORD.pack(log.tell(), time_ns))
            log.write(line)
    return folder / f"t.stdout.{number}"


def pages(root, **fields):
    request = replace(REQUEST, **fields)
    while True:
        yield (page := LogScanner(root, "t", "stdout").scan(request))
        if page.is_done:
            return
        request = replace(request, place=page.place)


def lines_of(root, **fields):
    return [line for page in pages(root, **fields) for line in page.lines]


@pytest.mark.parametrize("seed", bank(range(3), range(3, 200)))
def test_both_directions_find_the_lines_of_a_period(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(log_scan, "CHUNK_BYTES", 200)
    source = random.Random(seed)
    written = [
        (at, b"%d %s" % (at, source.choice([b"a", b"b"]) * source.randrange(300))) for at in range(1, 91)
    ]
    for number in range(3):
        write(tmp_path, number, [(at, line + b"\n") for at, line in written[30 * number : 30 * number + 30]])
    since, until = sorted(source.sample(range(1, 100), 2))
    wanted = LineFilter(text="A$", since_ns=since, until_ns=until)
    expected = [(at, line) for at, line in written if since <= at < until and line.endswith(b"a")]
    assert lines_of(tmp_path, wanted=wanted) == expected
    assert lines_of(tmp_path, wanted=wanted, backwards=True) == expected[::-1]


@pytest.mark.parametrize("backwards", [False, True])
@pytest.mark.parametrize(("since_ns", "gap_ns"), [(0, 50), (40, 50), (55, 0)])
def test_rotated_files_are_a_gap_only_within_the_period(tmp_path, backwards, since_ns, gap_ns):
    write(tmp_path, 4, [(50, b"old\n"), (60, b"new\n")])
    scanned = pages(tmp_path, wanted=LineFilter(since_ns=since_ns), backwards=backwards)
    assert max(page.rotated_until_ns for page in scanned) == gap_ns


def test_a_follower_gets_an_unfinished_line_once_its_task_pauses(tmp_path, monkeypatch):
    monkeypatch.setattr(log_scan, "_UNFINISHED_NS", 3600 * 10**9)
    log = write(tmp_path, 0, [(1, b"one\n"), (2, b"tw")])
    (past,) = pages(tmp_path, backwards=True, follow=True)
    assert past.lines == ((1, b"one"),)
    assert lines_of(tmp_path, place=past.began, follow=True) == []
    os.utime(log, ns=(2, 2))
    assert lines_of(tmp_path, place=past.began, follow=True) == [(2, b"tw")]


@pytest.mark.parametrize(
    ("text", "line", "shown"),
    [
        ("total (net)", b"Total (net)", [b"Total (net)"]),
        ("a[0", b"a[0]", [b"a[0]"]),
        ("é(", "É(".encode(), ["É(".encode()]),
        ("^error: x$", b"\x1b[31mERROR\x1b[0m: x\r", [b"\x1b[31mERROR\x1b[0m: x"]),
        ("%", b"1%\r2%", [b"1%", b"2%"]),
        ("x", b"\xff x", [b"\xff x"]),
        ("(a+)+$", b"a" * 50_000 + b"!", []),
    ],
    ids=range(7),
)
def test_what_a_text_finds(text, line, shown):
    lines = Matcher(LineFilter(text=text)).lines(b"-\n" + line + b"\n", [(0, 1)])
    assert [data for _, data in lines] == shown


def test_an_expression_that_would_be_slow_is_refused():
    with pytest.raises(InvalidInput, match="too complex"):
        Matcher(LineFilter(text="a.{999}b.{999}"))
