"""The times of log lines: from the writer through the index to a reader, and merged with other logs."""

import os
import random
import time
from itertools import pairwise

import pytest

from daemon.cli.logs.timeline import DELAY_S, Log, due
from daemon.node.serve.logs import LogReader
from plugins.docker_driver.logframes import Message, Position, Resume
from plugins.logs.rotate import RotatingFile
from plugins.logs.times import RECORD
from tests.support.banks import bank

MS = 1_000_000


@pytest.fixture
def logs(tmp_path):
    (tmp_path / "alloc/logs").mkdir(parents=True)
    return tmp_path / "alloc/logs"


def writer(logs, **limits):
    return RotatingFile(str(logs), "t.stdout", **({"files_max": 100, "file_max_bytes": 2000} | limits))


def read(logs, *, lines=None, since_ns=0):
    """(time, bytes) of each piece."""
    reader, found = LogReader(logs.parent.parent, "t", "stdout"), []
    reader.seek(0, "start") if lines is None else reader.seek_lines(lines)
    if since_ns:
        reader.skip_to(since_ns)
    while (frame := reader.frame(timed=True)).data:
        found += [
            (at_ns, frame.data[at:end]) for (at, at_ns), (end, _) in pairwise((*frame.times, (None, 0)))
        ]
    reader.close()
    return found


@pytest.mark.parametrize("seed", bank([0], range(1, 200)))
def test_each_line_keeps_its_time_through_rotations_and_restarts(logs, seed):
    source, written, now_ns = random.Random(seed), [], time.time_ns() - 10_000 * MS
    file = writer(logs)
    for number in range(150):
        batch = [
            (
                now_ns := now_ns + source.randrange(1, 9) * MS,
                b"%d %s\n" % (number, b"x" * source.randrange(200)),
            )
            for _ in range(source.randrange(1, 4))
        ]
        starts = [sum(len(line) for _, line in batch[:at]) for at in range(len(batch))]
        file.write(
            b"".join(line for _, line in batch),
            [(at, each[0]) for at, each in zip(starts, batch, strict=True)],
        )
        written += batch
        if source.random() < 0.1:
            file.close()
            file = writer(logs)
    file.close()
    assert read(logs) == written
    for count in (0, 1, source.randrange(len(written)), len(written), 10_000):
        assert read(logs, lines=count) == (written[-count:] if count else [])
    since_ns = source.choice(written)[0]
    found = read(logs, since_ns=since_ns)
    assert [each for each in found if each[0] >= since_ns] == [
        each for each in written if each[0] >= since_ns
    ]


def test_an_index_stays_small_and_goes_with_its_file(logs):
    file = writer(logs, files_max=2, file_max_bytes=8000)
    for number in range(20_000):
        file.write(b"\n", [(0, number * 2 * MS)])
    file.close()
    assert sorted(os.listdir(logs)) == [".t.out1.times", ".t.out2.times", "t.stdout.1", "t.stdout.2"]
    assert (logs / ".t.out1.times").stat().st_size < 4096 + 8000 // 4 + 20 * RECORD.size


def test_an_emptied_log_gets_a_new_index(logs):
    file = writer(logs)
    file.write(b"old line\n", [(0, 5 * MS)])
    os.truncate(logs / "t.stdout.0", 0)
    file.write(b"new\n", [(0, 5 * MS + 1)])
    file.close()
    assert read(logs) == [(5 * MS + 1, b"new\n")]


@pytest.mark.parametrize("seed", bank([0, 1, 2], range(3, 2000)))
def test_a_damaged_index_loses_no_output(logs, seed):
    source, text = random.Random(seed), b"line\n" * 50
    (logs / "t.stdout.0").write_bytes(text)
    records = [
        RECORD.pack(source.choice((0, source.randrange(300), 2**64 - 1)), source.getrandbits(64))
        for _ in range(9)
    ]
    (logs / ".t.out0.times").write_bytes(b"".join(records)[: source.randrange(150)])
    assert b"".join(data for _, data in read(logs)) == text
    assert text.endswith(b"".join(data for _, data in read(logs, since_ns=source.getrandbits(61))))


@pytest.mark.parametrize("plant", [os.symlink, os.link, lambda _, path: os.mkfifo(path)])
def test_what_a_task_puts_in_place_of_the_index_is_not_written(logs, plant):
    victim = logs.parent / "victim"
    victim.write_bytes(b"kept")
    plant(victim, logs / ".t.out0.times")
    file = writer(logs)
    file.write(b"line\n")
    file.close()
    assert victim.read_bytes() == b"kept"
    assert read(logs) == [((logs / "t.stdout.0").stat().st_mtime_ns, b"line\n")]


def test_containers_have_the_times_of_their_engine():
    resume = Resume(Position())
    stamps = (
        "1970-01-01T00:00:01.000100000Z",
        "1970-01-01T00:00:01.000200000Z",
        "1970-01-01T00:00:02.000000000Z",
    )
    resume.accept([Message("stdout", stamp, b"ab\n") for stamp in stamps])
    assert resume.times["stdout"] == [(0, 1_000_100_000), (6, 2_000_000_000)]


def test_a_line_waits_until_no_older_one_can_come():
    one, other = Log("one"), Log("other")
    for time_ns in (1, 3, 5):
        one.add(time_ns, b"%d" % time_ns, 0.0)
    assert not list(due([one, other], 100.0))
    other.add(2, b"2", 0.0)
    assert [data for _, data in due([one, other], 0.0)] == [b"1", b"2"]
    other.is_idle = True
    assert not list(due([one, other], DELAY_S / 2))
    assert [data for _, data in due([one, other], DELAY_S)] == [b"3", b"5"]
