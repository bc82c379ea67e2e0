"""The crash test of the log proves itself: it finds a deliberate bug."""

import pytest

from daemon.consensus.logstore import StoreCorrupt
from tests.support.raft.crashes import crash_run


def test_the_crash_test_can_fail(tmp_path, monkeypatch):
    """An answer before the disk has it, the deliberate bug, is found."""
    monkeypatch.setenv("ENCAMP_TEST_BUG", "ack-early")
    with pytest.raises((AssertionError, StoreCorrupt), match=r"lost|older than the snapshot|lacks entry"):
        crash_run(tmp_path / "log", seed=3, lives=5)
