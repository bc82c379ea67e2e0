"""Output that could not be written before its task was deleted."""

import errno
import os
import shutil

import pytest

from plugins.logs.limit import Bucket
from plugins.logs.rotate import RotatingFile
from plugins.supervisor import backlog
from plugins.supervisor.loop import Loop
from plugins.supervisor.pump import Pump


@pytest.fixture
def kept(tmp_path, monkeypatch):
    """The backlog of the streams a, b and c, on a disk that is full until `monkeypatch.undo`."""

    def refuse(*_args, **_options):
        raise OSError(errno.ENOSPC, "No space left on device")

    (tmp_path / "logs").mkdir()
    monkeypatch.setattr(os, "splice", refuse)
    monkeypatch.setattr(os, "pwrite", refuse)
    monkeypatch.setattr(backlog, "WHOLE_MAX", 1)
    monkeypatch.setattr(backlog, "STREAMS_MAX", 2)
    loop = Loop()
    made = backlog.Backlog(loop)
    for name in "abc":
        read, write = os.pipe2(os.O_NONBLOCK)
        os.write(write, b"last words\n")
        os.close(write)
        sink = RotatingFile(str(tmp_path / "logs"), name, files_max=1, file_max_bytes=1000)
        pump = Pump(loop, read, sink, Bucket(0, 0), name, lambda: None)
        assert not pump.drain()
        made.add(pump)
    yield made
    made.close()


def test_the_newest_output_is_kept_and_the_loss_of_older_output_is_told(capsys, kept, tmp_path, monkeypatch):
    kept.flush()
    assert len(kept) == 2
    monkeypatch.undo()
    kept.flush()
    assert not kept
    assert (tmp_path / "logs/c.0").read_bytes() == b"last words\n"
    assert b"11 bytes were dropped" in (tmp_path / "logs/b.0").read_bytes()
    assert "a: the last 11 bytes of output are lost" in capsys.readouterr().err


def test_nothing_is_kept_for_a_log_that_was_removed(kept, tmp_path):
    shutil.rmtree(tmp_path / "logs")
    kept.flush()
    assert not kept


def test_nothing_is_kept_for_ever(kept, monkeypatch):
    later_s = backlog.time.monotonic() + backlog.KEEP_S
    monkeypatch.setattr(backlog.time, "monotonic", lambda: later_s)
    kept.flush()
    assert not kept
