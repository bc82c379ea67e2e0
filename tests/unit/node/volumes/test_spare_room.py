"""The room that the restore of a rehearsal must leave."""

import os

import pytest

from daemon.model.errors import Conflict
from daemon.node.volumes.spare_room import require_spare_room

GB = 1 << 30


@pytest.mark.parametrize(("total", "free", "most"), [(100, 30, 20), (4000, 100, 80)])
def test_two_volumes_together_leave_a_tenth_or_20_gb(tmp_path, monkeypatch, total, free, most):
    disk = os.statvfs_result((GB, GB, total, free, free, 0, 0, 0, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda path: disk)
    (tmp_path / "other").mkdir()
    half = most * GB // 2
    require_spare_room({str(tmp_path): (half, 0), str(tmp_path / "other"): (half, 0)})
    with pytest.raises(Conflict, match="must leave"):
        require_spare_room({str(tmp_path): (half, 0), str(tmp_path / "other"): (half + 1, 0)})
