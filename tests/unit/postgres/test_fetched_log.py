"""A restore to a moment after the end of the archived log."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from daemon.model.errors import Conflict
from daemon.model.storage.wal_archive import Segment
from daemon.node.volumes import replay


@pytest.mark.parametrize(
    ("written_ns", "needs_later_write", "is_refused"),
    [(30, True, False), (10, True, True), (10, False, False)],
)
async def test_a_log_that_may_have_ended_early_is_refused(
    tmp_path, monkeypatch, written_ns, needs_later_write, is_refused
):
    monkeypatch.setattr(
        replay, "_bundles_after", AsyncMock(return_value=[SimpleNamespace(id="a", size_bytes=1)])
    )
    monkeypatch.setattr(replay, "_deliver", lambda *_: [Segment(100, 200, written_ns)])
    base = SimpleNamespace(log_end=100, time_ns=1)
    restore = SimpleNamespace(replay_until_ns=20, needs_later_write=needs_later_write)
    with pytest.raises(Conflict, match="choose a time until then") if is_refused else nullcontext():
        await replay.fetch_log(AsyncMock(), base, restore, str(tmp_path), str(tmp_path))
